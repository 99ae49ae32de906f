// Faults for every check of the simulator. The types require one for each check, in each kind of world that has it.
import { decodeMessage, encodeMessage } from "../../../sim/consensus/messages.ts";
import { readSignedStatement, readViewChange } from "../../../sim/consensus/signed-statements.ts";
import { EpochServices } from "../../../sim/epochs/epoch-services.ts";
import { EpochHost, SimDisk } from "../../../sim/index.ts";
import type { CommitteeCheck, EpochCheck, SharedCheck } from "../../../sim/kernel/checks.ts";
import { Archive } from "../../../src/app/host/store/index.ts";
import { type Digest, limits } from "../../../src/core/base/index.ts";
import { type AcceptedBatch, messagesOf, segmentOf } from "../../../src/core/consensus/index.ts";
import { type MirrorEvent, messageKinds } from "../../../src/core/mirror/index.ts";
import { Cosigning } from "../../../src/core/replica/cosigning.ts";
import type { HostEffect, HostInput, HostStep } from "../../../src/core/replica/index.ts";
import { Rotation } from "../../../src/core/sync/rotation.ts";
import {
  all,
  effects,
  followers,
  fresh,
  inputs,
  leak,
  type Machine,
  method,
  opening,
  type Plant,
  steps,
  writers,
} from "./plant.ts";
import type { committeeSeeds, epochSeeds } from "./worlds.ts";

/** What goes wrong, how, and the seeds that show it, if they are not `calm` and `absence`. */
export type Fault = readonly [
  says: string,
  plant: Plant,
  seeds?: {
    committee?: keyof typeof committeeSeeds;
    epochs?: keyof typeof epochSeeds;
    registers?: "registers";
  },
];
export type Faults<Check extends string> = Record<Check, readonly [Fault, ...Fault[]]>;

const tick: HostInput = { type: "tick" };
const otherDigest = "0".repeat(64) as Digest;
const otherRoot = new Uint8Array(32);
const frames = ["send", "broadcast"] as const;

const isSubmission = (input: HostInput, kind: keyof typeof messageKinds = "application") =>
  input.type === "submit" && input.segment.kind === messageKinds[kind];

function merged(all: readonly HostStep[]): HostStep {
  return {
    records: all.flatMap(({ records }) => records),
    effects: all.flatMap(({ effects }) => effects),
  };
}

function batches(machines: Machine, alter: (batch: AcceptedBatch) => AcceptedBatch): Plant {
  return effects(machines, ["accepted"], (effect) => ({ ...effect, batch: alter(effect.batch) }));
}

function events(machines: Machine, alter: (event: MirrorEvent) => MirrorEvent | undefined): Plant {
  return effects(machines, ["mirror"], (effect) => {
    const event = alter(effect.event);
    return event === undefined ? [] : { ...effect, event };
  });
}

function withLastBytesFlipped(batch: AcceptedBatch): AcceptedBatch {
  const flip = (data: Uint8Array) => data.map((byte, i) => byte ^ Number(i === data.length - 1));
  const payloads = batch.payloads.map((payload) => ({
    ...payload,
    segments: payload.segments.map((segment) => ({ ...segment, data: flip(segment.data) })),
  }));
  return { ...batch, payloads };
}

function dropping(kind: keyof typeof messageKinds, every: number): Plant {
  return fresh(() => {
    let count = 0;
    return inputs(writers, (input) =>
      isSubmission(input, kind) && count++ % every === 0 ? tick : input,
    );
  });
}

/** Writers withhold their first vote of each phase, and send them after their first view change. */
const lateVotes = fresh(() => {
  const held = new WeakMap<Machine, { slot: string; effect: HostEffect }>();
  return effects(writers, frames, (effect, machine) => {
    const vote = readSignedStatement(effect.frame);
    if (vote?.slot.startsWith("commit") && !held.has(machine))
      held.set(machine, { slot: vote.slot, effect });
    const first = held.get(machine);
    if (first === undefined) return effect;
    if (readViewChange(effect.frame) !== undefined) return [effect, first.effect];
    return vote?.slot === first.slot ? [] : effect;
  });
});

const keepingFrames = fresh(() => {
  const keep = leak();
  return inputs(writers, (input, machine) => {
    if (input.type === "message") keep(machine, input.frame);
    return input;
  });
});

/** Writers send their last large frame again with every small one. */
const repeatingFrames = fresh(() => {
  const last = new WeakMap<Machine, HostEffect>();
  return effects(writers, frames, (effect, machine) => {
    if (effect.frame.length < 2048) return [effect, last.get(machine) ?? []].flat();
    last.set(machine, effect);
    return effect;
  });
});

/** Machines that `isDeaf` selects discard responses, and say that they took a batch from them. */
function discarding(machines: Machine, isDeaf: (machine: Machine) => boolean): Plant {
  return steps(machines, (input, step, machine) => {
    if (input.type !== "commits" || !isDeaf(machine)) return step(input);
    const { records, effects } = step(tick);
    const { source } = input;
    const processed = { type: "commits-processed", source, accepted: 1, fault: undefined } as const;
    return { records, effects: [...effects, processed] };
  });
}

/** Gives `create` a test for the machines of hosts that were killed before. */
function afterRestart(create: (hasRestarted: (machine: object) => boolean) => Plant): Plant {
  return fresh(() => {
    const killed = new Set<EpochHost>();
    const onCrash = method(
      EpochHost.prototype,
      "crash",
      (crash) =>
        function (this: EpochHost, cause) {
          killed.add(this);
          crash.call(this, cause);
        },
    );
    return all(
      onCrash,
      create((machine) => [...killed].some((host) => host.machine === machine)),
    );
  });
}

const sharedFaults: Faults<Exclude<SharedCheck, "I8" | "U-retained">> = {
  I1: [
    [
      "followers accept another batch",
      batches(followers, (one) => ({ ...one, digest: otherDigest })),
    ],
  ],
  I2: [["followers alter the last byte of a payload", batches(followers, withLastBytesFlipped)]],
  I4: [
    [
      "writers cosign two roots",
      effects(writers, frames, (effect) => {
        const message = decodeMessage(effect.frame);
        if (!message.ok || message.value.type !== "cosignature") return effect;
        return [effect, { ...effect, frame: encodeMessage({ ...message.value, root: otherRoot }) }];
      }),
    ],
  ],
  I5: [
    [
      "writers vote in a view that they have left",
      lateVotes,
      { committee: "dead primary", epochs: "changes" },
    ],
  ],
  I6: [
    [
      "followers keep certificates without votes",
      effects(followers, ["certificate"], (effect) => ({
        ...effect,
        certificate: { ...effect.certificate, bytes: new Uint8Array() },
      })),
    ],
    [
      "writers keep cosignatures of another time",
      effects(writers, ["certified"], (effect) => ({
        ...effect,
        note: effect.note.replace(/^(— \S+ .{12})./gm, "$1/"),
      })),
    ],
    [
      "writers repeat one cosignature",
      effects(writers, ["certified"], (effect) => {
        const [first = ""] = /^— .*$/m.exec(effect.note) ?? [];
        return { ...effect, note: effect.note.replace(/^— .*$/gm, () => first) };
      }),
    ],
  ],
  I9: [
    [
      "followers certify another root",
      effects(followers, ["certified"], (one) => ({
        ...one,
        due: { ...one.due, root: otherRoot },
      })),
    ],
    // Hosts of the DAG are seldom at one commit, and a comparison without a partner finds nothing.
    ...[{}, { committee: "dag", epochs: "dag absence" } as const].map(
      (seeds): Fault => [
        "followers store another state",
        effects(followers, ["state"], (effect) => ({
          ...effect,
          writes: new Map(effect.writes).set("z/x", Uint8Array.of(1)),
        })),
        seeds,
      ],
    ),
  ],
  I10: [
    [
      "writers submit each message twice",
      steps(writers, (input, step) => {
        if (input.type !== "submit" || !isSubmission(input)) return step(input);
        return merged([step(input), step({ ...input, ticket: 0 })]);
      }),
    ],
  ],
  I15: [
    [
      "writers ban an honest one",
      effects(writers, ["broadcast"], (effect) => [
        effect,
        ...effect.links.map(({ peer }) => ({ type: "disconnect", peer, code: "BAD" }) as const),
      ]),
    ],
  ],
  I19: [
    [
      "hosts try to leave their directories, and ignore the error",
      method(
        SimDisk.prototype,
        "mkdir",
        (mkdir) =>
          async function (this: SimDisk, path) {
            await mkdir.call(this, `${path}/../../../etc`).catch(() => undefined);
            return mkdir.call(this, path);
          },
      ),
    ],
  ],
  I21: [
    [
      "followers throw",
      effects(followers, ["certified"], () => {
        throw new Error("planted");
      }),
    ],
    [
      "writers report a violation",
      effects(writers, ["certified"], () => ({ type: "violation", detail: "planted" })),
    ],
  ],
  I23: [
    [
      "no checkpoint is ever certified",
      method(Cosigning.prototype, "onCosignature", () => () => []),
    ],
    ["followers never catch up", opening(({ machine }) => "vitals" in machine)],
  ],
  I24: [["writers drop all messages", dropping("application", 1), { committee: "power cut" }]],
  "U-released": [
    [
      "a process keeps every frame, however few there are",
      fresh(() => {
        const [keep, processes] = [leak(), new WeakMap<object, object>()];
        const onOpen = opening(({ machine }, process) => Boolean(processes.set(machine, process)));
        const onInput = inputs(writers, (input, machine) => {
          if (input.type === "message") keep(processes.get(machine) ?? machine, input.frame);
          return input;
        });
        return all(onOpen, onInput);
      }),
      { committee: "bulky", epochs: "long absence" },
    ],
  ],
  "U-heap": [
    [
      "writers keep copies of small messages",
      fresh(() => {
        const keep = leak();
        const counts = new WeakMap<object, number>();
        return inputs(writers, (input, machine) => {
          const count = counts.get(machine) ?? 0;
          // A last epoch can have as few as ten messages, and another seed thousands.
          if (input.type !== "message" || count === 16) return input;
          counts.set(machine, count + 1);
          keep(machine, Array(500_000).fill(0.5));
          return input;
        });
      }),
      { committee: "small" },
    ],
    [
      "a global set keeps stopped writers",
      fresh(() => {
        const all = new Set<unknown>();
        return inputs(writers, (input, machine) => {
          all.add(machine);
          return input;
        });
      }),
      { committee: "small" },
    ],
  ],
  "U-checks": [
    [
      "hosts check each certificate thousands of times",
      fresh(() => {
        const verify = new WeakMap<object, () => void>();
        const onOpen = opening(({ machine, network }, { verifier }) => {
          const key = network.writers[0]?.blockKey as never;
          verify.set(machine, () => verifier.verify(key, otherRoot, new Uint8Array(64)));
          return true;
        });
        const onCertificate = effects(writers, ["certificate"], (effect, machine) => {
          for (let i = 0; i < 5000; i++) verify.get(machine)?.();
          return effect;
        });
        return all(onOpen, onCertificate);
      }),
      { committee: "small" },
    ],
  ],
  "U-sent": [["writers repeat large frames", repeatingFrames, { committee: "bulky" }]],
  "U-requests": [
    [
      "hosts never pause between their requests",
      method(Rotation.prototype, "dueMs", () => () => -Infinity),
      { committee: "bulky" },
    ],
  ],
  "U-repeats": [
    [
      "followers discard all responses",
      discarding(followers, () => true),
      { committee: "bulky with a reader" },
    ],
  ],
};

export const committeeFaults: Faults<CommitteeCheck> = {
  ...sharedFaults,
  I3: [
    [
      "writers invent messages",
      inputs(writers, (input) =>
        input.type === "submit" && isSubmission(input)
          ? { ...input, segment: segmentOf(input.segment.kind, [Buffer.from("invented")]) }
          : input,
      ),
    ],
  ],
  I7: [true, false].map(
    (isGuard): Fault => [
      isGuard ? "writers do not store what they cosign" : "writers do not store their votes",
      steps(writers, (input, step) => {
        const { records, effects } = step(input);
        const isKept = ({ type }: (typeof records)[number]) =>
          isGuard ? type !== "guard-checkpoint" : type === "guard-checkpoint";
        return { records: records.filter(isKept), effects };
      }),
      { committee: "power cut" },
    ],
  ) as [Fault, Fault],
  I8: [
    [
      "hosts report the wrong position for a repeated record",
      effects(followers, ["executed"], (effect) => ({
        ...effect,
        appends: effect.appends.map((one) =>
          one?.isNew === false ? { ...one, first: one.first + 1 } : one,
        ),
      })),
    ],
    [
      "writers acknowledge a message to the next client",
      batches(writers, (batch) => ({
        ...batch,
        payloads: batch.payloads.map((payload) => ({
          ...payload,
          tickets: payload.tickets.map((ticket) => ticket && ticket + 1),
        })),
      })),
    ],
  ],
  I12: (["executed", "certified"] as const).map(
    (type): Fault => [
      `followers go back to what they first ${type}`,
      fresh(() => {
        const first = new Map<string, HostEffect>();
        return effects(followers, ["accepted", "executed", "certified"], (effect) => {
          if (!first.has(effect.type)) first.set(effect.type, effect);
          const again = type === "executed" ? ["accepted", type] : [type];
          if (effect.type !== type || first.get(type) === effect) return effect;
          return [effect, ...again.flatMap((name) => first.get(name) ?? [])];
        });
      }),
    ],
  ) as [Fault, Fault],
  I13: [
    [
      "hosts report conflicts as published",
      all(
        ...[writers, followers].map((machines) =>
          events(machines, (event) =>
            event.type === "finished" && event.outcome === "conflict"
              ? { ...event, outcome: "published" }
              : event,
          ),
        ),
      ),
      { committee: "contention" },
    ],
  ],
  I16: [
    [
      "followers convict nobody",
      events(followers, (event) => (event.type === "convicted" ? undefined : event)),
      { committee: "equivocator" },
    ],
  ],
  I17: [
    [
      "writers queue more than they may",
      steps(writers, (input, step) => {
        if (input.type !== "submit" || !isSubmission(input)) return step(input);
        const segment = segmentOf(input.segment.kind, [new Uint8Array(limits.messageBytesMax)]);
        const count = (2 * limits.pendingPayloadBytesMax) / limits.messageBytesMax;
        return merged(Array.from({ length: count }, () => step({ ...input, ticket: 0, segment })));
      }),
    ],
  ],
  I22: [
    [
      "order time is two minutes ahead",
      batches(writers, (one) => ({ ...one, tsMs: one.tsMs + 120_000 })),
    ],
  ],
  I24: [
    ...sharedFaults.I24,
    [
      "one healed writer orders nothing",
      inputs(writers, (input) =>
        input.type === "submit" &&
        [...messagesOf(input.segment)].some((bytes) => Buffer.from(bytes).includes("via w0"))
          ? tick
          : input,
      ),
      { committee: "dag" },
    ],
  ],
  I26: [
    [
      "hosts lose their checkpoint",
      method(Archive.prototype, "certified", () => () => undefined),
      { committee: "power cut" },
    ],
  ],
  // A message with a sequence number goes to all writers, so one that keeps it suffices.
  L: [
    ["writers drop every third message", dropping("application", 3), { committee: "power cut" }],
    ["writers drop every third message", dropping("application", 3), { committee: "small" }],
    ["writers drop every third update", dropping("update", 3), { committee: "small" }],
    ["writers drop all numbered messages", dropping("append", 1), { committee: "small" }],
  ],
  "U-retained": [
    ["writers keep the blocks of two that collude", all(), { committee: "fork bomb" }],
  ],
  W: [
    [
      "writers send each frame 2 000 times",
      effects(writers, ["broadcast"], (one) => Array(2000).fill(one)),
    ],
  ],
};

export const epochFaults: Faults<EpochCheck> = {
  ...sharedFaults,
  "U-retained": [
    [
      "writers repeat large frames, and keep all",
      all(
        keepingFrames,
        effects(writers, frames, (one) => (one.frame.length < 2048 ? one : Array(40).fill(one))),
      ),
      { committee: "bulky" },
    ],
  ],
  I8: [
    [
      "writers order another message under a client's ticket",
      inputs(writers, (input) =>
        input.type === "submit" && isSubmission(input)
          ? { ...input, segment: segmentOf(input.segment.kind, [Buffer.from(`x${input.ticket}`)]) }
          : input,
      ),
    ],
  ],
  I23: [
    ...sharedFaults.I23,
    ["writers ignore that a joining host is ready", dropping("ready", 1), { epochs: "changes" }],
  ],
  "E-successor": [
    [
      "followers enter another epoch",
      events(followers, (event) =>
        event.type === "epoch-ended" ? { ...event, next: { ...event.next, threshold: 3 } } : event,
      ),
    ],
    [
      "an epoch has other administrators",
      events(writers, (event) =>
        event.type === "epoch-ended"
          ? { ...event, next: { ...event.next, administrators: [] } }
          : event,
      ),
    ],
  ],
  "E-old-keys": [
    [
      "writers keep their old keys",
      method(EpochServices.prototype, "eraseOld", () => () => undefined),
      { epochs: "changes" },
    ],
  ],
  "E-contest": [
    [
      "a refounded network goes on beside the old one",
      method(
        EpochHost.prototype,
        "contest",
        (contest) =>
          function (this: EpochHost, refounding) {
            if (this.network.parent?.at.refounded === undefined) contest.call(this, refounding);
          },
      ),
      { epochs: "contest" },
    ],
  ],
  "E-return": [
    [
      "a host does not catch up after a restart",
      afterRestart((hasRestarted) => opening(({ machine }) => !hasRestarted(machine))),
    ],
  ],
  "E-traffic": [
    [
      "a host discards most responses after a restart",
      afterRestart((hasRestarted) => {
        let count = 0;
        return discarding(followers, (machine) => hasRestarted(machine) && count++ % 6 !== 0);
      }),
      { epochs: "long absence" },
    ],
  ],
};
