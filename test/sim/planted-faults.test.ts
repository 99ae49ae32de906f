// Tier: ci
// Plants faults in the code under simulation, and requires the check that is meant for each to fail the seed.
import assert from "node:assert/strict";
import { test } from "node:test";
import { planOf, runEpochs, runPlan } from "../../sim/index.ts";
import { type ConsensusInput, messagesOf } from "../../src/core/consensus/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import { PbftParticipant } from "../../src/core/pbft/participant.ts";
import { Cosigning } from "../../src/core/replica/cosigning.ts";
import { FollowerHost, WriterHost } from "../../src/core/replica/index.ts";
import { Rotation } from "../../src/core/sync/rotation.ts";
import { isLong } from "../support/scope.ts";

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

/** Each returns how its seed fails. */
const worlds = {
  small: async () => (await runPlan(planOf(771054, { stress: true, consensus: "pbft" }))).failure,
  bulky: async () => (await runPlan(planOf(6, { stress: true, consensus: "pbft" }))).failure,
  absence: async () => (await runEpochs(3, { stress: true, consensus: "pbft" })).violation,
};

/** Returns how a seed fails if each writer's inputs first pass `alter`. */
async function failureWith(
  alter: (input: ConsensusInput, writer: object) => ConsensusInput,
  world = worlds.small,
): Promise<string> {
  const altered = (step: PbftParticipant["step"]): PbftParticipant["step"] =>
    function (this: PbftParticipant, input, nowMs) {
      return step.call(this, alter(input, this), nowMs);
    };
  return (await withMethod(PbftParticipant.prototype, "step", altered, world)) ?? "none";
}

// A wait that ends without a verdict hides a halt, so the halt begins in every phase, up to the very last message.
for (const name of ["bulky", "absence"] as const)
  test(`the ${name} seed fails whenever its network stops ordering`, async () => {
    let count = 0;
    const haltingAt = (first: number): Promise<string> => {
      count = 0;
      const isDropped = (input: ConsensusInput): boolean =>
        input.type === "submit" &&
        input.segment.kind === messageKinds.application &&
        ++count >= first;
      return failureWith((input) => (isDropped(input) ? { type: "tick" } : input), worlds[name]);
    };
    assert.equal(await haltingAt(Infinity), "none");
    const [total, steps] = [count, isLong ? 24 : 3];
    for (let step = 1; step <= steps; step++) {
      const first = Math.ceil((total * step) / steps);
      assert.notEqual(await haltingAt(first), "none", `from message ${first} of ${total}`);
    }
  });

test("a seed fails if hosts never pause between their requests", async () => {
  const failure = await withMethod(
    Rotation.prototype,
    "dueMs",
    () => () => -Infinity,
    worlds.bulky,
  );
  assert.match(failure ?? "none", /^U-requests/);
});

test("a seed fails if writers keep copies of small messages", async () => {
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
  test(`a seed fails if writers drop messages of the kind ${kind}`, async () => {
    let count = 0;
    const isDropped = (input: ConsensusInput): boolean =>
      input.type === "submit" && input.segment.kind === messageKinds[kind] && count++ % every === 0;
    const failure = await failureWith((input) => (isDropped(input) ? { type: "tick" } : input));
    assert.match(failure, /^L /);
  });

test("a seed fails if writers keep every frame, however few there are", async () => {
  const kept = new WeakMap<object, unknown>();
  const failure = await failureWith((input, writer) => {
    if (input.type === "message") kept.set(writer, [kept.get(writer), input.frame]);
    return input;
  }, worlds.bulky);
  assert.match(failure, /^U-released/);
});

test("a seed fails if no checkpoint is ever certified", async () => {
  const failure = await withMethod(
    Cosigning.prototype,
    "onCosignature",
    () => () => [],
    () => failureWith((input) => input),
  );
  assert.match(failure, /^I23 .* leaves are not proven/);
});

test("a seed with epochs fails if a writer cosigns two roots", async () => {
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

// Hosts of the DAG are seldom at one commit, and a comparison without a partner finds nothing.
for (const consensus of ["dag", "pbft"] as const)
  for (const [name, run] of Object.entries({
    "one committee": async () => (await runPlan(planOf(820017, { consensus }))).failure,
    epochs: async () => (await runEpochs(3, { stress: true, consensus })).violation,
  }))
    test(`${consensus}, ${name}: a seed fails if followers store another state`, async () => {
      const withExtraEntry = (step: FollowerHost["step"]): FollowerHost["step"] =>
        function (this: FollowerHost, input) {
          const result = step.call(this, input);
          const effects = result.effects.map((effect) =>
            effect.type === "state"
              ? { ...effect, writes: new Map(effect.writes).set("z/x", Uint8Array.of(1)) }
              : effect,
          );
          return { ...result, effects };
        };
      assert.match(
        (await withMethod(FollowerHost.prototype, "step", withExtraEntry, run)) ?? "",
        /^I9/,
      );
    });

test("a seed fails if one healed writer orders nothing", async () => {
  const withoutFirst = (step: WriterHost["step"]): WriterHost["step"] =>
    function (this: WriterHost, input, nowMs) {
      const isDropped =
        input.type === "submit" &&
        [...messagesOf(input.segment)].some((bytes) => Buffer.from(bytes).includes("via w0"));
      return step.call(this, isDropped ? { type: "tick" } : input, nowMs);
    };
  const { failure } = await withMethod(WriterHost.prototype, "step", withoutFirst, () =>
    runPlan(planOf(820017, { consensus: "pbft" })),
  );
  assert.match(failure ?? "none", /^I24 .* none through \[w0\]/);
});

type WriterStep = ReturnType<WriterHost["step"]>;

/** Invariant → a fault in what every writer's state machine tells its host to do. */
const faultySteps: Readonly<Record<string, (step: WriterStep) => WriterStep>> = {
  I7: (step) => ({
    ...step,
    records: step.records.filter(({ type }) => type !== "guard-checkpoint"),
  }),
  I8: (step) => ({
    ...step,
    effects: step.effects.map((effect) => {
      if (effect.type !== "accepted") return effect;
      const payloads = effect.batch.payloads.map((payload) => ({
        ...payload,
        tickets: payload.tickets.map((ticket) => ticket && ticket + 1),
      }));
      return { ...effect, batch: { ...effect.batch, payloads } };
    }),
  }),
};

for (const [invariant, alter] of Object.entries(faultySteps))
  test(`a seed fails if writers break ${invariant}`, async () => {
    const altered = (step: WriterHost["step"]): WriterHost["step"] =>
      function (this: WriterHost, input, nowMs) {
        return alter(step.call(this, input, nowMs));
      };
    const { failure } = await withMethod(WriterHost.prototype, "step", altered, () =>
      runPlan(planOf(820017, { consensus: "pbft" })),
    );
    assert.match(failure ?? "none", new RegExp(`^${invariant} `));
  });
