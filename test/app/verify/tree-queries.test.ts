// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  countLeaves,
  fetchDescents,
  streamDifferences,
} from "../../../src/app/client/verify/read/tree-queries.ts";
import { compareText } from "../../../src/core/base/index.ts";
import { type Difference, descend, differences } from "../../../src/core/mirror/index.ts";
import { treesInMemory } from "../../support/trees-in-memory.ts";

async function fetchDifferences(...args: Parameters<typeof streamDifferences>) {
  const all: Difference[] = [];
  for await (const group of streamDifferences(...args)) all.push(...group);
  return all;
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
  const property = fc.property(
    tree,
    tree,
    fc.nat(600),
    paths,
    async (...[first, second, shared, asked]) => {
      const { client, rootOf, store } = treesInMemory();
      const kept = first.slice(0, shared).filter(([one]) => !/(^|\/)b(\/|$)/.test(one));
      const roots = { before: rootOf(first), after: rootOf([...second.slice(0, 30), ...kept]) };
      const expected = [...differences(store, roots)].sort((a, b) => compareText(a.path, b.path));
      assert.deepEqual(await fetchDifferences(client, roots), expected);
      assert.deepEqual(await fetchDifferences(client, roots, { windowEntries: 20 }), expected);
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
  const { client, rootOf, resetCounts } = treesInMemory();
  const before = rootOf(links) ?? assert.fail();
  const after = rootOf([...links, ["pool/0/f0", "y"], ["pool/1/new", "y"]]);
  const costOf = async (query: () => Promise<unknown>, nodesMax: number) => {
    resetCounts();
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

test("a walk of a whole tree fetches only a window ahead, and fills its requests", async () => {
  const { client, rootOf } = treesInMemory();
  const after = rootOf(Array.from({ length: 4000 }, (_, i) => [`${i % 10}/${i % 400}/${i}`, "x"]));
  let [found, aheadMax] = [0, 0];
  const roots = { before: undefined, after };
  for await (const group of streamDifferences(client, roots, { windowEntries: 500 })) {
    found += group.length;
    aheadMax = Math.max(aheadMax, client.fetched.size - found / 10);
  }
  assert.equal(found, 4000);
  assert.ok(aheadMax <= 250 && client.requests <= 20, `${aheadMax}, ${client.requests}`);
});
