// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, runPlan } from "../../sim/index.ts";
import { smalti } from "../support/hosts/net.ts";
import { tier } from "../support/scope.ts";

for (const [seed, stormS, when] of [
  [3, 10, tier("ci")],
  [17, 2, tier("quick")],
] as const) {
  test(`seed ${seed} gives the same execution in any run and process`, when, async () => {
    const options = { n: 4, stormMs: 1000 * stormS };
    const [one, two] = [await runPlan(planOf(seed, options)), await runPlan(planOf(seed, options))];
    assert.equal(one.trace, two.trace);
    const args = ["simulate", "--seed", String(seed), "--writers", "4", "--storm", String(stormS)];
    const { stdout, code, stderr } = await smalti([...args, "-o", "json"]);
    assert.equal(code, 0, stderr);
    assert.equal((JSON.parse(stdout) as { trace: string }).trace, one.trace);
    assert.notEqual((await runPlan(planOf(seed + 1, options))).trace, one.trace);
  });
}
