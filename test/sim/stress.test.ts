// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, runPlan, seedsFrom } from "../../sim/index.ts";
import type { ConsensusInput } from "../../src/core/consensus/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import { PbftParticipant } from "../../src/core/pbft/participant.ts";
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

// No scenario describes these faults. Consecutive seeds from 20000 on found these; run them again if the draws change.
const openFaults = { "fork bomb": 20080, "filled blocks": 20055, "slow uplink": 20226 };

for (const [fault, seed] of Object.entries(openFaults))
  test(`a seed finds an open fault of the DAG: ${fault}`, tier("ci"), async () => {
    const { failure, expected } = await runPlan(planOf(seed, { stress: true }));
    assert.deepEqual([failure, expected?.fault], [undefined, fault]);
  });

/** Returns how a seed fails if each writer's inputs first pass `alter`. */
async function failureWith(
  alter: (input: ConsensusInput, writer: object) => ConsensusInput,
): Promise<string> {
  const { step } = PbftParticipant.prototype;
  PbftParticipant.prototype.step = function (input, nowMs) {
    return step.call(this, alter(input, this), nowMs);
  };
  try {
    return (await runPlan(planOf(771054, { stress: true, consensus: "pbft" }))).failure ?? "none";
  } finally {
    PbftParticipant.prototype.step = step;
  }
}

test("a seed fails if writers keep copies of small messages", tier("ci"), async () => {
  assert.equal(await failureWith((input) => input), "none");
  const kept = new WeakMap<object, unknown>();
  const failure = await failureWith((input, writer) => {
    if (input.type === "message")
      kept.set(writer, [kept.get(writer), Array.from(input.frame, (byte) => [byte])]);
    return input;
  });
  assert.match(failure, /^U-heap/);
});

test("a seed fails if writers drop every third message of their clients", tier("ci"), async () => {
  let count = 0;
  const isDropped = (input: ConsensusInput): boolean =>
    input.type === "submit" && input.segment.kind === messageKinds.application && ++count % 3 === 0;
  assert.match(await failureWith((input) => (isDropped(input) ? { type: "tick" } : input)), /^L /);
});
