import assert from "node:assert/strict";
import { test } from "node:test";
import { SimStateStore } from "../../../sim/index.ts";
import { RetentionClock } from "../../../src/app/host/retention/retention-clock.ts";

const [dayMs, hourMs] = [86_400_000, 3_600_000];

test("a clock that is far ahead does not make heights expire", (t) => {
  const startMs = Date.now();
  const state = new SimStateStore((work) => queueMicrotask(work));
  assert.ok(Math.abs(new RetentionClock(state, { isPaced: true }).now(startMs) - startMs) < hourMs);
  const aheadMs = startMs + 200 * dayMs;
  t.mock.method(Date, "now", () => aheadMs);
  // A sole writer signs the wrong time too. Restarts gain nothing.
  for (let restarts = 0; restarts < 20; restarts++)
    assert.ok(new RetentionClock(state, { isPaced: true }).now(aheadMs) < startMs + hourMs);
  const reader = new RetentionClock(state, { isPaced: false });
  assert.ok(reader.now(startMs) < startMs + hourMs);
  assert.equal(reader.now(aheadMs), aheadMs);
});
