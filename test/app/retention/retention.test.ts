// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import {
  decodeRetained,
  encodeRetained,
  firstRetainedHeight,
  type HeightTimeline,
  isHeightRetained,
  retainAll,
  selectRetainedHeights,
} from "../../../src/app/host/retention/retention.ts";

const dayMs = 86_400_000;
const now = Date.UTC(2026, 10, 21, 12);
/** One height every six hours. The newest is height `count`, made now. */
function every6h(count: number): HeightTimeline {
  const at = (tsMs: number): number =>
    Math.min(count, Math.max(0, count + Math.floor((tsMs - now) / (dayMs / 4))));
  return { newest: count, nowMs: now, at };
}
const retain = (heights: string, daily = 0, monthly = 0) => ({
  heights,
  history: "all" as const,
  daily,
  monthly,
  every_s: 1,
});

describe("which heights are kept", () => {
  test("a host keeps all heights, the last ones, or those that were newest within a time", () => {
    assert.equal(firstRetainedHeight(retain("all"), every6h(100)), 1);
    assert.equal(firstRetainedHeight(retain("10"), every6h(100)), 91);
    assert.equal(firstRetainedHeight(retain("1000"), every6h(100)), 1);
    // The height that was the newest when the time began counts too.
    assert.equal(firstRetainedHeight(retain("1d"), every6h(100)), 96);
    assert.equal(firstRetainedHeight(retain("25h"), every6h(100)), 95);
    // The newest is kept however old it is.
    const quiet = { ...every6h(100), nowMs: now + 1000 * dayMs };
    assert.equal(firstRetainedHeight(retain("1d"), quiet), 100);
    assert.equal(firstRetainedHeight(retain("5"), { newest: 0, nowMs: now, at: () => 0 }), 1);
  });

  test("a host also keeps named heights, and the last of each day and month", () => {
    const kept = selectRetainedHeights(retain("2", 3, 2), every6h(400), [7, 399, 0, 1000]);
    assert.equal(kept.from, 399);
    const timeOf = (height: number): Date => new Date(now - (400 - height) * (dayMs / 4));
    const more = [...kept.more].sort((a, b) => a - b);
    assert.deepEqual(
      more.map((height) => (height === 7 ? "named" : timeOf(height).toISOString().slice(0, 13))),
      [
        "named",
        "2026-09-30T18",
        "2026-10-31T18",
        "2026-11-18T18",
        "2026-11-19T18",
        "2026-11-20T18",
      ],
    );
    for (const height of [7, 399, 400]) assert.ok(isHeightRetained(kept, height));
    for (const height of [1, 8, 396]) assert.ok(!isHeightRetained(kept, height), String(height));
  });

  test("the kept heights decode to themselves, and an unreadable record keeps all", () => {
    const kept = { from: 17, more: new Set([3, 5]) };
    assert.deepEqual(decodeRetained(encodeRetained(kept)), kept);
    assert.deepEqual(decodeRetained(undefined), retainAll);
    assert.deepEqual(decodeRetained(Uint8Array.of(1, 2, 3)), retainAll);
  });
});
