// Tier: quick
import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";
import { Auditor } from "../../../src/app/host/accountability/auditor.ts";
import { Challenger } from "../../../src/app/host/accountability/challenger.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { applyChanges, DirectoryStore } from "../../../src/core/mirror/index.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { until } from "../../support/until.ts";

const slow = {
  "a mirror that never answers": { isFound: true },
  "a name server that never answers": { isFound: false },
};

for (const [name, { isFound }] of Object.entries(slow))
  test(`a stopping auditor neither waits for ${name} nor blames the mirror`, async (t) => {
    let begin: () => void = () => undefined;
    const begun = new Promise<void>((resolve) => {
      begin = resolve;
    });
    const url = await serveFor(t, () => begin());
    const lookup = t.mock.method(
      dns,
      "lookup",
      (_: string, __: unknown, done: (error: Error) => void) => {
        t.after(() => done(new Error("timeout")));
        begin();
      },
    );
    const due = [{ key: "mirror", url: isFound ? url : url.replace("127.0.0.1", "localhost") }];
    const parts = {
      neighbours: {
        roll: { takeDue: () => due.pop(), recordOutcome: assert.fail, forget: assert.fail },
      },
      archive: { isAvoided: () => false },
      writer: { push: () => assert.fail() },
      nodeKey: { publicKey: "writer" },
      network: { writers: [] },
      log: { warn: assert.fail },
    };
    const challenger = new Challenger(parts as never);
    const auditor = new Auditor({ ...parts, challenger } as never);
    const end = new AbortController();
    auditor.start(end.signal);
    await begun;
    assert.equal(lookup.mock.callCount(), isFound ? 0 : 1);
    const startedMs = performance.now();
    end.abort();
    await auditor.stop();
    assert.ok(performance.now() - startedMs < 1000);
  });

test("an auditor asks for the repair of current content that it lacks, but not of past content", async (t) => {
  const nodes = new Map<string, Uint8Array>();
  const directories = new DirectoryStore(
    (root) => nodes.get(root),
    (root, node) => void nodes.set(root, node),
  );
  const [past, current] = [sha256(Buffer.from("past")), sha256(Buffer.from("current"))];
  // No draw of a past height hits the newest of so many.
  const servedHeight = 2 ** 31;
  const heightOf = (height: number) => {
    const digest = height === servedHeight ? current : past;
    const leaf = { kind: "file", size: 1, executable: false, digest } as const;
    const applied = applyChanges(directories, undefined, [
      { path: "t/f", expect: "anything", leaf },
    ]);
    assert.ok(applied.kind === "applied");
    return { trees: applied.root, tsMs: 0 };
  };
  const key = "ab".repeat(32);
  const status = { nodeKey: key, height: servedHeight };
  const url = await serveFor(t, (_, response) => response.end(JSON.stringify(status)));
  const due = [{ key, url, trees: [], from: 1 }];
  const [lacking, requested] = [new Set<string>(), new Set<string>()];
  const outcomes: string[] = [];
  const auditor = new Auditor({
    neighbours: {
      roll: {
        takeDue: () => due.pop(),
        recordOutcome: (_: string, outcome: string) => outcomes.push(outcome),
      },
    },
    archive: {
      isAvoided: () => false,
      directories,
      height: heightOf,
      heightAt: () => servedHeight,
    },
    heads: { servedHeight },
    config: { durability: { audit_every_s: 60 } },
    content: {
      retainer: {
        keeps: () => true,
        takedowns: { isTakenDown: () => false, mayBeErased: () => false },
      },
      repairs: { request: ({ digest }: { digest: string }) => requested.add(digest) },
    },
    store: {
      blobs: {
        has: () => false,
        read: (digest: string) => {
          lacking.add(digest);
          return Promise.reject(new Error("no such blob"));
        },
      },
    },
    nodeKey: { publicKey: "writer" },
    network: { writers: [] },
    log: { warn: assert.fail },
  } as never);
  const end = new AbortController();
  t.after(() => end.abort());
  auditor.start(end.signal);
  await until(async () => outcomes.length > 0, 30_000, "the audit ends");
  assert.deepEqual(outcomes, ["nothing to audit"]);
  assert.deepEqual([lacking, requested], [new Set([past, current]), new Set([current])]);
});
