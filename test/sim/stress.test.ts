// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, runEpochs, runPlan, seedsFrom } from "../../sim/index.ts";
import type { ConsensusInput } from "../../src/core/consensus/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import { PbftParticipant } from "../../src/core/pbft/participant.ts";
import { Cosigning } from "../../src/core/replica/cosigning.ts";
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

/** Runs with a method replaced. A mock would record every call, and so keep its arguments in memory. */
async function withMethod<O, K extends keyof O, T>(
  object: O,
  name: K,
  replace: (original: O[K]) => O[K],
  run: () => Promise<T>,
): Promise<T> {
  const original = object[name];
  object[name] = replace(original);
  return run().finally(() => (object[name] = original));
}

/** Returns how a seed fails if each writer's inputs first pass `alter`. */
async function failureWith(
  alter: (input: ConsensusInput, writer: object) => ConsensusInput,
  seed = 771054,
): Promise<string> {
  const altered = (step: PbftParticipant["step"]): PbftParticipant["step"] =>
    function (this: PbftParticipant, input, nowMs) {
      return step.call(this, alter(input, this), nowMs);
    };
  const { failure } = await withMethod(PbftParticipant.prototype, "step", altered, () =>
    runPlan(planOf(seed, { stress: true, consensus: "pbft" })),
  );
  return failure ?? "none";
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

// A message with a sequence number goes to all writers, so one that keeps it suffices.
for (const [kind, every] of [
  ["application", 3],
  ["update", 3],
  ["append", 1],
] as const)
  test(`a seed fails if writers drop messages of the kind ${kind}`, tier("ci"), async () => {
    let count = 0;
    const isDropped = (input: ConsensusInput): boolean =>
      input.type === "submit" && input.segment.kind === messageKinds[kind] && count++ % every === 0;
    const failure = await failureWith((input) => (isDropped(input) ? { type: "tick" } : input));
    assert.match(failure, /^L /);
  });

test("a seed fails if writers keep every frame, however few there are", tier("ci"), async () => {
  const kept = new WeakMap<object, unknown>();
  const failure = await failureWith((input, writer) => {
    if (input.type === "message") kept.set(writer, [kept.get(writer), input.frame]);
    return input;
  }, 6);
  assert.match(failure, /^U-released/);
});

test("a seed fails if no checkpoint is ever certified", tier("ci"), async () => {
  const failure = await withMethod(
    Cosigning.prototype,
    "onCosignature",
    () => () => [],
    () => failureWith((input) => input),
  );
  assert.match(failure, /^I23 .* leaves are not proven/);
});

test("a seed with epochs fails if a writer cosigns two roots", tier("ci"), async () => {
  const cosignTwice = (onDue: Cosigning["onDue"]): Cosigning["onDue"] =>
    function (this: Cosigning, ...args) {
      return onDue.apply(this, args).flatMap((event): (typeof event)[] => {
        if (event.type !== "cosigned") return [event];
        return [
          event,
          { ...event, cosignature: { ...event.cosignature, root: new Uint8Array(32) } },
        ];
      });
    };
  const { violation } = await withMethod(Cosigning.prototype, "onDue", cosignTwice, () =>
    runEpochs(3, { stress: true }),
  );
  assert.match(violation ?? "none", /^I4 /);
});
