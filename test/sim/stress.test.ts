// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { faultKinds, planOf, runPlan, seedsFrom } from "../../sim/index.ts";
import { tier } from "../support/scope.ts";

test("writers collude in at least a quarter of the worlds with seven or more", () => {
  const jobs = [...seedsFrom(1, 6000)].filter(
    ({ options }) => !options.epochs && !options.registers,
  );
  const large = jobs.map(({ seed, options }) => planOf(seed, options)).filter(({ n }) => n >= 7);
  const colluding = large.filter(
    ({ corrupt }) => corrupt.size >= 2 && new Set(corrupt.values()).size === 1,
  );
  assert.ok(colluding.length >= large.length / 4, `${colluding.length} of ${large.length}`);
});

test("a writer that runs a script also lies as a source", tier("ci"), async () => {
  const options = { n: 4, adversary: "abstainer", readers: 1, off: faultKinds, stormMs: 5000 };
  const plan = planOf(9900028, { ...options, stress: true });
  const { failure, misbehaviours } = await runPlan({ ...plan, liars: new Map() });
  assert.equal(failure, undefined);
  assert.ok([...misbehaviours.keys()].some((name) => name.startsWith("source ")));
});

// No scenario describes these faults. Consecutive seeds from 20000 on found these; run them again if the draws change.
const openFaults = { "fork bomb": 20080, "filled blocks": 20055, "slow uplink": 20226 };

for (const [fault, seed] of Object.entries(openFaults))
  test(`a seed finds an open fault of the DAG: ${fault}`, tier("long"), async () => {
    const { failure, expected } = await runPlan(planOf(seed, { stress: true }));
    assert.deepEqual([failure, expected?.fault], [undefined, fault]);
  });
