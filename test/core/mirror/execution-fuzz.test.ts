// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { expected, fuzzExecution, summary } from "../../support/mirror/execution-fuzz/run.ts";
import { draws } from "../../support/scope.ts";

test("signed messages of every kind never make execution throw, and the state survives snapshots", (t) => {
  const counts = new Map<string, number>();
  const missing = (): readonly string[] => expected.filter((what) => !counts.has(what));
  // Any change of a format changes the histories, so further seeds make up for what the first ones miss.
  for (let seed = 1; seed <= draws(2, 2, 60) || (missing().length > 0 && seed <= 20); seed++)
    fuzzExecution(seed, 70, counts);
  t.diagnostic(summary(counts));
  assert.deepEqual(missing(), [], "never happened");
});
