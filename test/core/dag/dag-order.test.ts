// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { rows } from "../../support/consensus/dag-rows.ts";
import { optionsOf, trial } from "../../support/consensus/dag-trial.ts";
import { draws, tier } from "../../support/scope.ts";

// For DAGs D ⊂ D′, Order(D) is a prefix of Order(D′), and both equal the reference implementation's (dag.md §8).
// A longer search with the same generator: test/campaign/dag-fuzz.ts.
const trials = draws(100, 300, 1000);

for (const row of rows) {
  const isFirstOfRule =
    row === rows.find(({ name }) => name.split(" ")[0] === row.name.split(" ")[0]);
  test(
    `${row.name}: ${trials} random DAGs, four views each: one order, the reference's`,
    isFirstOfRule ? {} : tier("ci"),
    () => {
      let commits = 0;
      for (let seed = 0; seed < trials; seed++) {
        const gcRounds = 3 + (seed % 4);
        // Every third trial cuts commits after a few blocks.
        const blocksMax = seed % 3 === 0 ? 1 + (seed % 7) : undefined;
        const outcome = trial({ ...optionsOf(row, { gcRounds }), blocksMax }, seed);
        assert.equal(
          outcome.fault,
          undefined,
          `${row.name}, seed ${seed}, gcRounds ${gcRounds}: ${outcome.fault}`,
        );
        commits += outcome.commits;
      }
      assert.ok(
        commits >= trials,
        `only ${commits} commits in ${trials} trials: too few to find faults`,
      );
    },
  );
}
