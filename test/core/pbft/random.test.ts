// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { exploreRandomly } from "../../../sim/index.ts";
import { isLong } from "../../support/scope.ts";

const always = ["a fetch", "a lost disk", "a prepared round fails"];
const seconded = "a seconded vote";

for (const [writers, seeds, expected] of [
  [3, 10, [...always, seconded]],
  [4, 40, [...always, seconded, "a conviction"]],
  // One seed in eight has a seconded vote.
  [7, 13, [...always, "a conviction", ...(isLong ? [seconded] : [])]],
] as const)
  test(`${writers} writers stay safe in chaos, and the honest ones alone then make progress`, async () => {
    const reached = new Set<string>();
    for (let seed = 1; seed <= (isLong ? 10 : 1) * seeds; seed++) {
      const run = await exploreRandomly(seed, writers);
      assert.equal(run.failure, undefined, `seed ${seed}`);
      for (const state of run.reached) reached.add(state);
    }
    assert.deepEqual(
      expected.filter((state) => !reached.has(state)),
      [],
    );
  });
