// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { PeerBackoff } from "../../../src/app/shared/http/peer-backoff.ts";

test("a source that fails is avoided briefly at first, and longer each time in a row", () => {
  let nowMs = 0;
  const avoided = new PeerBackoff({ firstMs: 500, longestMs: 30_000 }, () => nowMs);
  const rests = Array.from({ length: 8 }, () => {
    avoided.recordFailure("a");
    const sinceMs = nowMs;
    while (avoided.has("a")) nowMs += 100;
    return nowMs - sinceMs;
  });
  assert.deepEqual(rests, [500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000]);
  avoided.recordSuccess("a");
  avoided.recordFailure("a");
  nowMs += 500;
  assert.equal(avoided.has("a"), false, "one that delivered begins anew");
  avoided.recordFailure("a");
  for (let i = 0; i < 300; i++) avoided.recordFailure(`other ${i}`);
  assert.equal(avoided.has("a"), false, "strangers with many addresses take no memory");
});
