// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { RangeWait } from "../../../src/core/broadcast/range-wait.ts";

const linkedTo = (...peers: number[]) => new Set(peers.map(Author));
const behind = { isBehind: true, reachable: linkedTo(1, 2, 3) };

/** One of four writers that has been behind since 1000 ms. */
function waitAfter(...failed: number[]): RangeWait {
  const wait = new RangeWait(1);
  wait.observe(behind, 1000);
  for (const peer of failed) wait.onNoRange(Author(peer), 1000);
  return wait;
}

test("neither time nor f writers end the wait, but f+1 do", () => {
  const wait = waitAfter(1, 1, 1);
  wait.observe(behind, 3_600_000);
  assert.equal(wait.isWaiting, true);
  wait.onNoRange(Author(2), 1000);
  assert.equal(wait.isWaiting, false);
});

test("a range renews the wait, and requests from before it do not count", () => {
  const wait = waitAfter(1, 2);
  wait.onRange(2000);
  wait.onNoRange(Author(1), 1999);
  wait.onNoRange(Author(2), 2000);
  assert.equal(wait.isWaiting, true);
  wait.onNoRange(Author(3), 2000);
  assert.equal(wait.isWaiting, false);
});

test("a failure counts only while the link to that writer is up", () => {
  const wait = waitAfter(1, 2);
  wait.observe({ isBehind: true, reachable: linkedTo(2, 3) }, 2000);
  wait.observe(behind, 3000);
  assert.equal(wait.isWaiting, true);
});

test("a host that has caught up does not wait, and forgets the failures", () => {
  const wait = waitAfter(1);
  wait.observe({ ...behind, isBehind: false }, 2000);
  wait.onRange(2000);
  assert.equal(wait.isWaiting, false);
  wait.onNoRange(Author(2), 2000);
  wait.observe(behind, 3000);
  wait.onNoRange(Author(3), 3000);
  assert.equal(wait.isWaiting, true);
});
