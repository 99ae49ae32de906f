// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { exploreRandomly } from "../../../sim/index.ts";
import { isLong } from "../../support/scope.ts";

const always = ["a fetch", "a lost disk", "a prepared round fails", "a seconded vote"];
const withTwins = ["a conviction", ...always];

for (const [writers, seeds, expected] of [
  [3, 10, always],
  [4, 40, withTwins],
  [7, 18, withTwins],
] as const)
  test(`${writers} writers stay safe in chaos, and the honest ones alone then make progress`, async () => {
    const reached = new Set<string>();
    for (let seed = 1; seed <= (isLong ? 10 : 1) * seeds; seed++) {
      const run = await exploreRandomly(seed, writers);
      assert.equal(run.failure, undefined, `seed ${seed}`);
      for (const state of run.reached) reached.add(state);
    }
    assert.deepEqual([...reached].sort(), expected);
  });
