// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Prng, Round } from "../../../src/core/base/index.ts";
import { BlockSynchroniser } from "../../../src/core/broadcast/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Ref } from "../../../src/core/dag/block.ts";
import { PeerRequests } from "../../../src/core/dag/peer-requests.ts";

const peers = (...ids: number[]) => new Set(ids.map((id) => Author(id)));
const seconds = Array.from({ length: 60 }, (_, i) => i);

test("a peer that owes responses gets ever fewer requests, but is never given up", () => {
  const blocks = new BlockSynchroniser<number>(new Prng(1), String, { windowSize: 3 });
  const isRequested = (s: number) => blocks.requests([s], peers(1), 1000 * s).length > 0;
  assert.deepEqual(seconds.filter(isRequested), [0, 1, 2, 4, 8, 16, 32]);
  blocks.settleRequest(Author(1));
  assert.ok(isRequested(60));
});

test("a block waits for the full window of the only peer that it has not tried", () => {
  const blocks = new BlockSynchroniser<string>(new Prng(1), String, { windowSize: 3 });
  for (const invented of "abc") blocks.requests([invented], peers(1), 0);
  const askedAt = (ms: number) =>
    blocks.requests(["real"], peers(1, 2), ms).map(({ peer }) => peer);
  assert.deepEqual([0, 500].map(askedAt), [[2], []]);
  blocks.settleRequest(Author(1));
  assert.deepEqual(askedAt(600), [1]);
});

test("a writer requests no copies while more than f peers respond slowly", () => {
  const refOf = (round: number): Ref => ({
    author: Author(1),
    round: Round(round),
    digest: sha256(Uint8Array.of(round)),
  });
  const requestsAfter = (slow: number[]) => {
    const requests = new PeerRequests(new Prng(1), 1);
    const { synchroniser } = requests;
    const block = { ref: refOf(9), wire: new Uint8Array(100) } as never;
    requests.onInput({ type: "block", block, from: Author(1), delivery: "pushed" }, 0);
    for (const peer of slow) synchroniser.requests([refOf(peer)], peers(peer), 0);
    synchroniser.windows.advance(1000);
    for (const peer of slow) synchroniser.settleRequest(Author(peer));
    const dag = {
      admission: { missing: () => [refOf(10)] },
      lastCommit: { index: 1 },
      endorsedIndex: 100,
      sizes: {},
    };
    return [1000, 1500, 4000].map((ms) => {
      const due = requests.poll(dag as never, peers(1, 2, 3), ms);
      const types = due.requests.map(({ message }) => message.type);
      return [...types, ...(due.isLagging ? ["lag"] : [])].join();
    });
  };
  assert.deepEqual(requestsAfter([1]), ["fetch", "fetch,lag", "fetch,lag"]);
  assert.deepEqual(requestsAfter([1, 2]), ["", "", "fetch,lag"]);
});

test("an algorithm that settles no requests, as PBFT, has no window", () => {
  const blocks = new BlockSynchroniser<number>(new Prng(1), String);
  for (const s of seconds) {
    assert.equal(blocks.requests([s], peers(1), 1000 * s).length, 1);
  }
});

test("a block that a faulty writer named long ago is requested at once from an honest one that names it", () => {
  const blocks = new BlockSynchroniser<string>(new Prng(1), String);
  const askedAt = (s: number, ...claimants: number[]) =>
    blocks
      .requests(["held"], peers(1, 2, 3), 1000 * s, () => peers(...claimants))
      .map(({ peer }) => peer);
  assert.ok(seconds.flatMap((s) => askedAt(s, 1)).length < 25);
  assert.deepEqual([askedAt(59, 1), askedAt(59, 1, 2), askedAt(59, 1, 2)], [[], [2], []]);
});
