// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkRule } from "../../../src/core/dag/commit-rule.ts";
import { mayStall } from "../../../src/core/dag/index.ts";
import { mutants, rows, slowMutants, withoutWeakRung } from "../../support/consensus/dag-rows.ts";
import { disagreement, optionsOf, type Row } from "../../support/consensus/dag-trial.ts";
import { ruleOf } from "../../support/consensus/dag-world.ts";
import { tier } from "../../support/scope.ts";

/** The number of trials until two views of one DAG disagree. */
function trialsUntilDisagreement(row: Row, most: number): number | undefined {
  const options = optionsOf(row, { views: 8 });
  for (let i = 0; i < most; i++)
    if (disagreement(options, i * 13 + 1).fault !== undefined) return i + 1;
  return undefined;
}

const most = 20_000;
const found = [
  ...mutants,
  withoutWeakRung,
  ...slowMutants.filter(({ name }) => name.includes("skipQ")),
];

for (const mutant of found) {
  test(
    `the fuzz finds the mutant ${mutant.name} within ${most} DAGs`,
    mutant === mutants[0] ? {} : tier("long"),
    () => {
      assert.notEqual(trialsUntilDisagreement(mutant, most), undefined, "the mutant survived");
    },
  );
}

for (const { name, rule, forbiddenBy } of [...mutants, ...slowMutants]) {
  test(`checkRule refuses ${name} by ${forbiddenBy}`, () => {
    const checked = checkRule(rule);
    assert.equal(checked.ok ? "accepted" : checked.error.code, forbiddenBy);
  });
}

test("a third of the writers can stop DUAL only if they lead all anchor rounds", () => {
  const stalls = (n: number, f: number, c: number, k: number) =>
    mayStall(ruleOf("dual", n, f, c, k));
  assert.deepEqual([stalls(6, 1, 1, 0), stalls(9, 2, 1, 0)], [true, true]);
  assert.deepEqual(
    [stalls(7, 1, 1, 1), stalls(4, 1, 0, 0), stalls(6, 1, 0, 2)],
    [false, false, false],
  );
});

test("checkRule accepts every sound row", () => {
  for (const { name, rule } of rows) assert.ok(checkRule(rule).ok, name);
});
