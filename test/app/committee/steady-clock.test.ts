// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { SteadyClock } from "../../../src/app/host/committee/index.ts";

const [minute, day] = [60_000, 86_400_000];

/** A machine whose wall clock is `errorMs` ahead of the true time. */
function machine() {
  const state = { trueMs: 1000 * day, errorMs: 0, suspendedMs: 0 };
  const clock = new SteadyClock({
    wallMs: () => state.trueMs + state.errorMs,
    elapsedMs: () => state.trueMs - state.suspendedMs,
    uptimeMs: () => state.trueMs,
  });
  /** Sets the wall clock, and returns the error of the steady one a minute later. */
  const errorWith = (errorMs: number): number => {
    state.errorMs = errorMs;
    state.trueMs += minute;
    return clock.nowMs() - state.trueMs;
  };
  return { state, clock, errorWith };
}

for (const [name, errors, expected] of [
  ["a small step is followed", [4 * minute, 0], [4 * minute, 0]],
  ["a jump ahead is ignored", [365 * day, 30 * day, 0], [0, 0, 0]],
  ["a jump back is followed, and so is the return", [-30 * day, 0], [-30 * day, 0]],
  ["a return goes no further than before", [-day, day], [-day, -day]],
] as const)
  test(name, () => assert.deepEqual(errors.map(machine().errorWith), expected));

test("a confirmed jump is followed", () => {
  const { clock, errorWith } = machine();
  errorWith(day);
  assert.equal(clock.ignoredMs, day);
  clock.confirm();
  assert.deepEqual([errorWith(day), clock.ignoredMs], [day, 0]);
});

test("a time that was declared wrong is not followed again", () => {
  const { clock, errorWith } = machine();
  errorWith(-day);
  clock.distrustEarlier();
  assert.equal(errorWith(0), -day);
});

test("the time for which the machine was suspended is no jump", () => {
  const { state, errorWith } = machine();
  state.trueMs += day;
  state.suspendedMs += day;
  assert.equal(errorWith(0), 0);
});
