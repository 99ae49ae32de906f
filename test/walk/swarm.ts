import type { Prng } from "../../src/core/base/index.ts";
import { basics, families, operationOf, type StepName, type WalkStep } from "./steps/steps.ts";

const namesOf = (steps: object): readonly StepName[] => Object.keys(steps) as StepName[];

/** Draws a list of steps. Whether each is possible is seen when its turn comes. */
function drawSteps(random: Prng, count: number, names: readonly StepName[]): readonly WalkStep[] {
  const lots = names.flatMap((name) => Array<StepName>(operationOf({ name }).weight).fill(name));
  return Array.from({ length: count }, () => ({
    name: lots[random.below(lots.length)] ?? "publish",
    seed: random.below(2 ** 30),
  }));
}

/** These leave something unfinished for later steps to meet, and so are drawn more often. */
const lasting = [families.builders, families.stages, families.takedowns, families.lies];

/**
 * Draws the steps of a walk from a random subset of all steps (swarm testing, Groce et al. 2012). With few kinds of
 * steps, long chains of them become likely. One walk in eight has all families.
 */
export function drawSwarmSteps(random: Prng, count: number): readonly WalkStep[] {
  const all = Object.values(families);
  const lots = [...all, ...lasting, ...lasting];
  const drawn = Array.from({ length: 2 + random.below(4) }, () => lots[random.below(lots.length)]);
  const names = (random.below(8) === 0 ? all : drawn).flatMap((family) => namesOf(family ?? {}));
  const enabled = new Set([...namesOf(basics), ...names.filter(() => random.below(8) > 0)]);
  // What a family needs first comes first, or half of the walk would pass without it.
  const first = [...enabled].filter((name) => operationOf({ name }).isOpening === true);
  const opening = first.flatMap((name) => drawSteps(random, 1, [name]));
  return [...opening, ...drawSteps(random, count, [...enabled])].slice(0, count);
}

/** The families whose steps concern one tree. */
const { committee, catchingUp, accidents, applications, strangers, ...treeFamilies } = families;

/**
 * Draws each step about a tree at most once, so that rare features meet too. Stopped writers are started in between. A
 * tour has up to twice `count` such steps, so that one of a campaign takes them all.
 */
export function drawTourSteps(random: Prng, count: number): readonly WalkStep[] {
  // A waiting period needs all heights.
  const omitted = random.below(2) === 0 ? "hosts limit their retention" : undefined;
  const names = Object.values(treeFamilies)
    .flatMap(namesOf)
    .filter((name) => operationOf({ name }).weight > 0 && name !== omitted);
  const first = names.filter((name) => operationOf({ name }).isOpening && random.below(2) === 0);
  const rest = random.shuffled(names.filter((name) => !first.includes(name)));
  // Many steps need the key, so it lasts for the whole tour.
  const [begin, end] = ["the writers make a key", "the key is revoked"] as const;
  return [begin, ...[...first, ...rest].filter((name) => name !== begin && name !== end), end]
    .slice(0, 2 * count)
    .flatMap((name): StepName[] => [name, "start it again"])
    .flatMap((name) => drawSteps(random, 1, [name]));
}

/** The steps after which hosts are behind, and those that change what their sources have. */
const catchUpSteps: readonly StepName[] = [
  ...namesOf(families.catchingUp),
  ...namesOf(families.catchingUp),
  "publish",
  "hosts limit their retention",
  "replace a writer",
  "another algorithm",
  "upgrade the protocol",
  "lose two writers, and refound the network",
  "lose a disk",
  "a quiet while",
];

/** Draws a list of such steps. They are long, so it has a third of `count`. Half of the lists first drop history. */
export function drawCatchUpSteps(random: Prng, count: number): readonly WalkStep[] {
  const first = drawSteps(random, random.below(2), ["all hosts drop their history"]);
  return [...first, ...drawSteps(random, Math.ceil(count / 3), catchUpSteps)];
}

/** The steps that use secrets, or move them. */
const secretSteps: readonly StepName[] = [
  ...namesOf({ ...families.embargoes, ...families.signing }),
  "end the epoch",
  "replace a writer",
  "a former writer lies",
  "a fourth writer joins",
  "upgrade the protocol",
  "lose two writers, and refound the network",
  "stop a writer",
  "start it again",
  "lose a disk",
  "check the network",
];

/** Draws a list of such steps. It begins with a key, since most of them need one. */
export function drawSecretSteps(random: Prng, count: number): readonly WalkStep[] {
  const first = drawSteps(random, 1, ["the writers make a key"]);
  return [...first, ...drawSteps(random, count - 1, secretSteps)];
}
