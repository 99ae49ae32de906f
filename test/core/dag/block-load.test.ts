// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { BlockLoad } from "../../../src/core/dag/block-load.ts";
import { LeaderWaitPolicy } from "../../../src/core/dag/pacing.ts";
import { DagWorld, ruleOf } from "../../support/consensus/dag-world.ts";

/** Submits a burst to one writer. Returns the number of submissions in each of its blocks that has any. */
function blocksOfBurst(count: number, bytes: number): number[] {
  const world = new DagWorld({ rule: ruleOf("three", 4, 1), seed: 1, delayMs: 75 });
  for (let i = 0; i < count; i++) world.submit(0, [`${i}`.padEnd(bytes)]);
  world.run(10_000);
  const own = world.hosts[0]?.log.blocks.filter(({ ref }) => ref.author === 0) ?? [];
  return own.map(({ segments }) => segments.length).filter((length) => length > 0);
}

test("a large burst is spread over four blocks, and a small one is not held back", () => {
  assert.deepEqual(blocksOfBurst(8, 40_000), [2, 2, 2, 2]);
  assert.deepEqual(blocksOfBurst(8, 4000), [8]);
});

test("while rounds are fast, a block takes all queued payload", () => {
  const load = new BlockLoad();
  for (const atMs of [0, 30, 60]) load.onSigned(0, atMs);
  assert.deepEqual(
    [load.targetBytes(400_000, 90), load.targetBytes(400_000, 225)],
    [Number.POSITIVE_INFINITY, 100_000],
  );
});

test("only a writer's own load lengthens its leader timeout, at most fourfold", () => {
  const load = new BlockLoad();
  const timeouts = () => [-5, 100, 1e9].map((quorumMs) => load.leaderTimeoutMs(250, quorumMs));
  assert.deepEqual(timeouts(), [250, 250, 250]);
  load.onSigned(80_000, 0);
  assert.deepEqual(timeouts(), [250, 450, 1000]);
  for (let i = 0; i < 3; i++) load.onSigned(1, 0);
  assert.deepEqual(timeouts(), [250, 250, 250]);
});

test("on full links, one missed timeout is soon forgiven, but repeated ones are not", () => {
  const [policy, leader] = [new LeaderWaitPolicy(4, 1), Author(1)];
  const awaited: number[] = [];
  for (let round = 1; round < 300; round++) {
    if (!policy.isAwaited(leader, round)) continue;
    awaited.push(round);
    policy.missed(leader, round, { areLinksFull: true });
  }
  assert.deepEqual(awaited, [1, 9, 25, 57, 121, 249]);
});

test("a leader that misses every sixteenth round on full links is awaited less and less", () => {
  const [policy, leader] = [new LeaderWaitPolicy(4, 1), Author(1)];
  let timeouts = 0;
  for (let round = 16; round < 1000; round += 16) {
    if (policy.isAwaited(leader, round)) timeouts++;
    policy.missed(leader, round, { areLinksFull: true });
  }
  assert.equal(timeouts, 7);
});
