// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Prng } from "../../../src/core/base/index.ts";
import { AntiEntropy, BlockSynchroniser } from "../../../src/core/broadcast/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { OutstandingSubmissions } from "../../../src/core/replica/outstanding.ts";

test("a submission is kept for the next epoch until its batch is executed", () => {
  const outstanding = new OutstandingSubmissions();
  const segment = segmentOf(0, [Uint8Array.of(1)]);
  for (const index of [1, 2]) {
    const { ticket } = outstanding.add({ ticket: 10 * index, segment });
    outstanding.ordered({ index, payloads: [{ tickets: [ticket], segments: [segment] }] } as never);
  }
  outstanding.executed(1);
  assert.deepEqual([outstanding.open, outstanding.unordered], [[{ ticket: 20, segment }], []]);
});

test("a slow peer may respond to every request, and to no more", () => {
  const [peer, reachable] = [Author(1), new Set([Author(1)])];
  const [blocks, inventories] = [new BlockSynchroniser(new Prng(1), String), new AntiEntropy()];
  let [fetches, lists] = [0, 0];
  for (let i = 0; i < 200; i++) {
    blocks.onBroadcastRequest();
    fetches += 1 + blocks.requests([i], reachable, 1000 * i).length;
    if (inventories.next({ lastCommit: 0, isWanted: true, reachable }, 1000 * i)) lists++;
  }
  const accepted = (settle: () => boolean) =>
    Array.from({ length: 999 }, settle).filter(Boolean).length;
  assert.ok(fetches > 300 && lists > 100);
  assert.equal(
    accepted(() => blocks.settleRequest(peer)),
    fetches,
  );
  assert.equal(
    accepted(() => inventories.onResponse(peer)),
    lists,
  );
});
