// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { allSchedules } from "../../sim/index.ts";
import { draws } from "../support/scope.ts";

// Coprime to the number of partitions, so that each of them occurs in each round.
const every = draws(101, 23, 1);

test("one twin among four writers causes no fork under changing partitions", async (t) => {
  const { run, failures } = await allSchedules({ leaders: 2, twin: 0, every });
  t.diagnostic(`${run} schedules, of 65 536 without mirrored ones`);
  assert.ok(run > 32_000 / every);
  assert.deepEqual(failures, []);
});
