// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import type { Pacing } from "../../../src/core/consensus/index.ts";
import { RoundTimer } from "../../../src/core/pbft/round-timer.ts";

const pacing = { leaderTimeoutMs: 250, minRoundMs: 0 } as Pacing;

/** The timeout after a failed round, if a quorum follows this writer after `waitMs`. */
function timeoutAfter(waitMs: number): number {
  const timer = new RoundTimer(2, pacing);
  timer.start(0, 0);
  timer.onFailed(Author(0), 1000);
  timer.start(1, 1000 + waitMs);
  return timer.timeoutMs(1);
}

test("a writer that waits long for the others doubles its timeout, and only once after an outage", () => {
  assert.deepEqual([1500, 2500, 3_600_000].map(timeoutAfter), [1000, 2000, 2000]);
});

test("an idle time after a decision does not count as such a wait", () => {
  const timer = new RoundTimer(2, pacing);
  timer.onFailed(Author(0), 1000);
  timer.onDecided(undefined, 1100);
  timer.start(0, 60_000);
  assert.equal(timer.timeoutMs(0), 1000);
});
