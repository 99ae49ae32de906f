// Tier: quick
import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import { describe, type TestContext, test } from "node:test";
import { publishChanges } from "../../../src/app/client/publish/index.ts";
import { RegisterClient, type RegisterTransport } from "../../../src/app/client/registers/index.ts";
import { MirrorClient } from "../../../src/app/client/verify/index.ts";
import { bulkHeader } from "../../../src/app/shared/http/index.ts";
import { type Digest, defined, Height } from "../../../src/core/base/index.ts";
import { applyChanges, DirectoryStore, lookup } from "../../../src/core/mirror/index.ts";
import { writePathProof } from "../../../src/core/proof/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { castOf, digestOf } from "../../support/mirror/evidence-cast.ts";

const { network, verifier, signer } = castOf();
const trust = { network, verifier };

describe("timeoutMs and the deprecated patienceMs", () => {
  /** The pool is visible only to subclasses. */
  class Subclass extends MirrorClient {
    readonly timeouts = [this.pool.timeoutMs, this.pool.patienceMs];
  }
  const cases = [
    { timeoutMs: 1234 },
    { patienceMs: 1234 },
    { timeoutMs: 1234, patienceMs: 4321 },
  ] as const;

  for (const options of cases) {
    test(`MirrorClient with ${JSON.stringify(options)} has a timeout of 1234 ms`, () => {
      assert.deepEqual(new Subclass({ trust, servers: [], ...options }).timeouts, [1234, 1234]);
    });

    test(`RegisterClient with ${JSON.stringify(options)} gives up after 1234 ms`, async () => {
      const timers = new Map<number, () => void>();
      const silent: RegisterTransport = {
        network,
        ask: () => new Promise(() => undefined),
        advance: async () => false,
        later: (ms, run) => {
          timers.set(ms, run);
          return () => undefined;
        },
        nonce: () => digestOf("nonce"),
        below: () => 0,
      };
      const read = new RegisterClient({ way: silent, verifier, ...options }).read("name");
      await new Promise(setImmediate);
      defined(timers.get(1234), "a timer of 1234 ms")();
      await assert.rejects(read, { code: "NO_QUORUM" });
    });
  }
});

describe("methods of MirrorClient that fetch directory nodes", () => {
  const link = { kind: "link", target: "elsewhere" } as const;
  const nodes = new Map<Digest, Uint8Array>();
  const store = new DirectoryStore(
    (digest) => nodes.get(digest),
    (digest, node) => nodes.set(digest, node),
  );
  const applied = applyChanges(store, undefined, [
    { path: "t/link", leaf: link, expect: "anything" },
  ]);
  assert.ok(applied.kind === "applied");
  const trees = defined(applied.root, "a root");

  for (const method of ["fetchDirectory", "bringDirectory"] as const)
    test(`${method} fetches one directory, without its subdirectories`, async (t) => {
      const node = defined(nodes.get(trees), "the root node");
      const server = await serveFor(t, (_, response) => {
        response.end(Buffer.concat([bulkHeader(trees, node.length), node]));
      });
      const client = new MirrorClient({ trust, servers: [server] });
      await client[method](trees);
      assert.equal(lookup(client.directories, trees, ["t"])?.kind, "directory");
      assert.throws(() => lookup(client.directories, trees, ["t", "link"]), {
        name: "MissingNodeError",
      });
    });

  for (const method of ["fetchPathNodes", "bringWay"] as const)
    test(`${method} fetches the nodes along a path`, async (t) => {
      const path = "t/link";
      const requests: unknown[] = [];
      // Only the nodes are verified, so the rest of the proof is a placeholder.
      const [leaf, body] = [Uint8Array.of(0), Uint8Array.of(0)];
      const proof = {
        path,
        leaf,
        body,
        nodes: [...nodes.values()],
        leafIndex: 0,
        hashes: [],
        note: "",
      };
      const server = await serveFor(t, ({ url }, response) => {
        requests.push(url);
        response.end(writePathProof(proof));
      });
      const client = new MirrorClient({ trust, servers: [server] });
      await client[method](path, { height: Height(7), trees });
      assert.deepEqual(requests, ["/.smalti/proof/7/t/link"]);
      assert.deepEqual(lookup(client.directories, trees, ["t", "link"]), link);
    });
});

describe("options of publishChanges", { concurrency: true }, () => {
  type Options = Parameters<typeof publishChanges>[0];
  const publish = (options: Pick<Options, "writers"> & Partial<Options>) =>
    publishChanges({
      trust,
      signer: signer("alice"),
      plan: { tree: "t", baseHeight: 0, changes: [] },
      local: new Map(),
      ...options,
    });
  const refuse = (response: ServerResponse): void =>
    void response.writeHead(403).end(JSON.stringify({ code: "NOT_PERMITTED" }));

  for (const options of [
    { witnessTimeoutMs: 0 },
    { witnessPatienceMs: 0 },
    { witnessTimeoutMs: 0, witnessPatienceMs: 60_000 },
  ])
    test(`${JSON.stringify(options)} ends the wait for witnesses after one poll`, async (t) => {
      let polls = 0;
      const writer = await serveFor(t, ({ method, url = "" }, response) => {
        if (method === "POST") return void response.end(JSON.stringify({ state: "ordered" }));
        if (!url.includes("/updates/")) return void response.end("{}");
        const refused = { state: "pending", witness: { state: "refused", detail: "" } };
        response.end(JSON.stringify(++polls === 1 ? refused : { state: "settled" }));
      });
      const source = { kind: "http", url: writer, observers: 1 } as const;
      await assert.rejects(publish({ writers: [writer], source, ...options }), {
        code: "NOT_WITNESSED",
      });
      assert.equal(polls, 1);
    });

  /** Starts two writers. The first one to get the update withholds the receipt until the other one has it too. */
  async function slowWriters(t: TestContext) {
    const submitted: string[] = [];
    const withheld: ServerResponse[] = [];
    const start = () =>
      serveFor(t, ({ method, url = "", headers }, response) => {
        if (!url.includes("/updates")) return void response.end("{}");
        if (method === "POST") submitted.push(`http://${headers.host}`);
        if (submitted.length > 1)
          for (const open of [response, ...withheld.splice(0)]) refuse(open);
        else if (method === "POST") response.end(JSON.stringify({ state: "ordered" }));
        else withheld.push(response);
      });
    return { writers: await Promise.all([start(), start()]), submitted };
  }

  for (const names of [["onSlowWriter"], ["onLate"], ["onSlowWriter", "onLate"]])
    test(`given ${names.join(" and ")}, a late receipt is reported to ${names[0]}`, async (t) => {
      const { writers, submitted } = await slowWriters(t);
      const calls: string[][] = [];
      const callbacks = Object.fromEntries(
        names.map((name) => [name, (writer: string) => void calls.push([name, writer])]),
      );
      await assert.rejects(publish({ writers, ...callbacks }), { code: "NOT_PERMITTED" });
      assert.deepEqual(calls, [[names[0], submitted[0]]]);
    });
});
