// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { RangeWait } from "../../../src/core/broadcast/range-wait.ts";

test("a host that stays behind without getting a range waits only once", () => {
  const wait = new RangeWait();
  for (const nowMs of [1000, 9000, 60_000]) wait.observe({ isBehind: true }, nowMs);
  assert.equal(wait.untilMs, 11_000);
});

test("each range renews the wait by twice its interval, between 5 s and 30 s", () => {
  const wait = new RangeWait();
  wait.observe({ isBehind: true }, 0);
  const waitsMs = [100, 8100, 108_100].map((nowMs) => {
    wait.onRange(nowMs);
    return wait.untilMs - nowMs;
  });
  assert.deepEqual(waitsMs, [5000, 16_000, 30_000]);
});

test("a host that has caught up stops waiting, and ranges then start no wait", () => {
  const wait = new RangeWait();
  wait.observe({ isBehind: true }, 0);
  wait.observe({ isBehind: false }, 1);
  wait.onRange(2);
  assert.ok(wait.untilMs < 0);
});
