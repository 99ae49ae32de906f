import { Author } from "../../src/core/base/index.ts";
import { blockFromWire } from "../../src/core/dag/index.ts";
import { messageKinds } from "../../src/core/mirror/index.ts";
import {
  type DetectorChoice,
  defaultDetector,
  type Opinion,
} from "../../src/core/opinion/index.ts";
import { equivocator } from "../adversaries/adversaries.ts";
import { decodeMessage } from "../consensus/messages.ts";
import { faultKinds, planOf } from "../consensus/plan.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import { World } from "../consensus/world.ts";
import { type Letter, letters, type Situation, type SituationDriver } from "./situations.ts";
import { Timeline } from "./timeline.ts";

/** A failure detector with short timeouts, so that a situation fits into one picture. */
export const situationDetector: DetectorChoice = {
  ...defaultDetector,
  detector: "fixed",
  suspectAfterMs: 300,
  deadAfterMs: 60_000,
  probeEveryMs: 200,
};

/** Result of a situation. */
export interface SituationResult {
  /** Undefined if all invariants held. */
  readonly failure: string | undefined;
  /** Correct host → messages that it ordered: the canonical order, cut to the number that the host has. */
  readonly sequences: ReadonlyMap<Letter, readonly string[]>;
  /** Expected opinions that a host did not have. */
  readonly missed: readonly string[];
  /** Hosts that all correct hosts convicted. */
  readonly convicted: readonly Letter[];
  /** `A>C` → when C got the first block with messages of A from A itself, milliseconds. */
  readonly firstSeen: ReadonlyMap<string, number>;
  /** The space–time picture. */
  readonly svg: string;
}

const indexOf = (letter: Letter): number => letters.indexOf(letter);
const idOf = (letter: Letter): string => `w${indexOf(letter)}`;

class SimDriver implements SituationDriver {
  readonly #world: World;
  readonly writers: readonly SimWriter[];

  constructor(world: World) {
    this.#world = world;
    this.writers = world.writers;
  }

  #writer(letter: Letter): SimWriter {
    const writer = this.writers[indexOf(letter)];
    if (writer === undefined) throw new Error(`there is no ${letter}`);
    return writer;
  }

  append(host: Letter, text: string): void {
    const writer = this.#writer(host);
    this.#world.submitted.set(text, writer.id);
    writer.append(Buffer.from(text));
  }

  hold(from: Letter, to: Letter): void {
    this.#world.links.block(idOf(from), idOf(to));
  }

  release(from: Letter, to: Letter): void {
    this.#world.links.unblock(idOf(from), idOf(to));
  }

  decide(host: Letter, about: Letter, opinion: "suspected" | "dead"): void {
    this.#writer(host).setOpinion(Author(indexOf(about)), opinion);
  }

  fail(host: Letter): void {
    const writer = this.#writer(host);
    writer.crash("kill");
    writer.isRetired = true;
  }

  opinion(host: Letter, about: Letter): Opinion | undefined {
    return this.#writer(host).machine?.vitals.opinions.find((view) => view.about === indexOf(about))
      ?.opinion;
  }
}

function createWorld(situation: Situation): World {
  const plan = planOf(situation.number, {
    protocol: 1,
    n: 4,
    off: faultKinds,
    cheats: 0,
    readers: 0,
  });
  const corrupt = new Map<number, string>();
  const rule = { name: "three", budget: { n: 4, f: 1, c: 0, k: 0 } } as const;
  const drawn = { ...plan, corrupt, rule, leaders: 4, losesQuorum: false, syncMs: 1 };
  const world = new World({ ...drawn, publishesOpinions: true, isRelaying: false });
  for (const writer of world.writers) writer.detector = situationDetector;
  const equivocating = situation.equivocator && world.writers[indexOf(situation.equivocator)];
  if (equivocating !== undefined) {
    equivocating.isHonest = false;
    equivocator.corrupt(equivocating, world);
  }
  world.links.conditions = { delayMs: 20, tail: 0, clog: 0, cut: 0 };
  return world;
}

/** Runs one situation in the simulated world, with unmodified hosts and no random faults. */
export async function runSituation(situation: Situation): Promise<SituationResult> {
  const world = createWorld(situation);
  const names = new Map(letters.map((letter) => [idOf(letter), letter]));
  const timeline = new Timeline(situation.window, { kinds: ["block", "blocks", "fetch"], names });
  timeline.watch(world);
  const firstSeen = recordFirstSeen(world);
  const driver = new SimDriver(world);
  const missed: string[] = [];
  const { scheduler, check } = world;
  for (const step of situation.steps)
    scheduler.after(step.atMs, () => {
      world.note("trouble", idOf(step.host), step.description);
      step.act(driver);
    });
  for (const expected of situation.expectedOpinions)
    scheduler.after(expected.atMs, () => {
      const opinion = driver.opinion(expected.host, expected.about);
      if (opinion === undefined || !expected.opinions.includes(opinion))
        missed.push(`${expected.host} on ${expected.about} at ${expected.atMs} ms: ${opinion}`);
    });
  await world.start();
  await scheduler.run(situation.endMs, () => check.failure === undefined);
  const sequences = new Map<Letter, readonly string[]>();
  for (const letter of situation.correct) {
    const host = driver.writers[indexOf(letter)];
    const count = host?.machine?.state.messages ?? 0;
    sequences.set(letter, check.messages.slice(0, count));
  }
  const convicted = letters.filter((letter) =>
    situation.correct.every((correct) =>
      driver.writers[indexOf(correct)]?.machine?.state.convicted.has(Author(indexOf(letter))),
    ),
  );
  const svg = timeline.svg(`Situation ${situation.number}: ${situation.title}`);
  return { failure: check.failure, sequences, missed, convicted, firstSeen, svg };
}

/** Records {@link SituationResult.firstSeen}. */
function recordFirstSeen(world: World): ReadonlyMap<string, number> {
  const firstSeen = new Map<string, number>();
  world.links.onDelivered = (from, to, frame) => {
    const message = decodeMessage(frame);
    if (!message.ok || message.value.type !== "block") return;
    const block = blockFromWire(message.value.wire);
    if (!block.ok || idOf(letters[block.value.ref.author] ?? "A") !== from) return;
    const hasMessages = block.value.segments.some(({ kind }) => kind === messageKinds.application);
    const key = `${letters[block.value.ref.author]}>${letters[Number(to.slice(1))]}`;
    if (hasMessages && !firstSeen.has(key)) firstSeen.set(key, world.scheduler.nowMs);
  };
  return firstSeen;
}
