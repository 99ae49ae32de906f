import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { rootOfLeaves } from "../../../src/app/client/trees/publish/local-root.ts";
import {
  countLeaves,
  fetchDescents,
  fetchDifferences,
} from "../../../src/app/client/trees/read/tree-queries.ts";
import { compareText, type Digest } from "../../../src/core/base/index.ts";
import { DirectoryStore, descend, differences, loadNode } from "../../../src/core/mirror/index.ts";

/** Trees of links in one store, and a client that counts what it fetches from there. */
function openStore() {
  const nodes = new Map<Digest, Uint8Array>();
  const read = (digest: Digest) => nodes.get(digest);
  const client = {
    requests: 0,
    fetched: new Set<Digest>(),
    async fetchNodes(digests: Iterable<Digest>) {
      client.requests++;
      for (const digest of digests) client.fetched.add(digest);
      return (digest: Digest) =>
        loadNode(digest, (one) => (client.fetched.has(one) ? read(one) : undefined));
    },
  };
  const rootOf = (links: Iterable<readonly [string, string]>) =>
    rootOfLeaves(
      new Map(
        [...links].map(([path, target]) => [path, { leaf: { kind: "link", target } as const }]),
      ),
      nodes,
    );
  return { client, rootOf, store: new DirectoryStore(read, () => undefined) };
}

/** A directory has up to 200 names, so its trie is one bucket in some trees and has inner nodes in others. */
const path = fc
  .tuple(fc.array(fc.constantFrom("a", "b"), { maxLength: 2 }), fc.nat(200))
  .map(([directories, name]) => [...directories, name === 0 ? "b" : `f${name}`].join("/"));
const tree = fc
  .array(fc.tuple(path, fc.constantFrom("x", "y")), { maxLength: 600, size: "max" })
  .map((links) => links.filter(([one]) => !links.some(([other]) => other.startsWith(`${one}/`))));

test("the queries agree with those on whole trees", async () => {
  const paths = fc.array(fc.oneof(path, fc.constantFrom("a", "a/b", "f1/below")));
  const property = fc.asyncProperty(
    tree,
    tree,
    fc.nat(600),
    paths,
    async (...[first, second, shared, asked]) => {
      const { client, rootOf, store } = openStore();
      const kept = first.slice(0, shared).filter(([one]) => !/(^|\/)b(\/|$)/.test(one));
      const roots = { before: rootOf(first), after: rootOf([...second.slice(0, 30), ...kept]) };
      const expected = [...differences(store, roots)].sort((a, b) => compareText(a.path, b.path));
      assert.deepEqual(await fetchDifferences(client, roots), expected);
      const { before } = roots;
      if (before === undefined) return;
      const descents = asked.map((one) => [one, descend(store, before, one.split("/"))] as const);
      assert.deepEqual(await fetchDescents(client, before, asked), new Map(descents));
      const total = new Map(first).size;
      const count = await countLeaves(client, before, shared);
      assert.ok(count <= total && count >= Math.min(total, shared), `${count} of ${total}`);
    },
  );
  await fc.assert(property, { numRuns: 40 });
});

test("a query fetches a few nodes of a large tree, one level in each request", async () => {
  const links = Array.from({ length: 20_000 }, (_, i) => [`pool/${i % 2}/f${i}`, "x"] as const);
  const { client, rootOf } = openStore();
  const before = rootOf(links) ?? assert.fail();
  const after = rootOf([...links, ["pool/0/f0", "y"], ["pool/1/new", "y"]]);
  const costOf = async (query: () => Promise<unknown>, nodesMax: number) => {
    [client.requests, client.fetched] = [0, new Set()];
    await query();
    assert.ok(
      client.requests <= 7 && client.fetched.size <= nodesMax,
      `${client.requests} requests, ${client.fetched.size} nodes`,
    );
  };
  await costOf(() => fetchDifferences(client, { before, after }), 24);
  await costOf(() => fetchDescents(client, before, ["pool/0/f0", "pool/1/f1", "other"]), 12);
  await costOf(() => countLeaves(client, before, 1000), 2);
});
