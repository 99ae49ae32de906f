// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import type { Config } from "../../../src/app/host/config/index.ts";
import { selectRetainedHeights } from "../../../src/app/host/retention/retention.ts";
import { RetentionClock } from "../../../src/app/host/retention/retention-clock.ts";

const [dayMs, hourMs] = [86_400_000, 3_600_000];

test("a clock that is far ahead does not make heights expire", (t) => {
  const startMs = Date.now();
  const initialMs = (): number => startMs;
  const state = new SimStateStore((work) => queueMicrotask(work));
  assert.ok(
    Math.abs(new RetentionClock(state, { isPaced: true, initialMs }).now(startMs) - startMs) <
      hourMs,
  );
  const aheadMs = startMs + 200 * dayMs;
  t.mock.method(Date, "now", () => aheadMs);
  // A sole writer signs the wrong time too. Restarts gain nothing.
  for (let restarts = 0; restarts < 20; restarts++)
    assert.ok(
      new RetentionClock(state, { isPaced: true, initialMs }).now(aheadMs) < startMs + hourMs,
    );
  const reader = new RetentionClock(state, { isPaced: false, initialMs });
  assert.ok(reader.now(startMs) < startMs + hourMs);
  assert.equal(reader.now(aheadMs), aheadMs);
});

test("a clock that lags keeps the last heights of the days and months since", () => {
  // One height a day, at noon.
  const startMs = Date.UTC(2027, 0, 29);
  const at = (tsMs: number): number =>
    Math.max(0, Math.min(6, Math.round((tsMs - startMs) / dayMs)));
  const timeline = { newest: 6, newestMs: startMs + 5.5 * dayMs, nowMs: startMs + dayMs, at };
  const more = (settings: object): readonly number[] => {
    const retain = { heights: "1", daily: 0, monthly: 0, ...settings } as Config["retain"];
    return [...selectRetainedHeights(retain, timeline, []).more];
  };
  assert.deepEqual([more({ daily: 1 }), more({ monthly: 1 })], [[1, 2, 3, 4, 5], [3]]);
});
