import assert from "node:assert/strict";
import { BroadcastReader } from "../../src/app/client/broadcast/index.ts";
import { Prng, protocolVersions } from "../../src/core/base/index.ts";
import { until } from "../support/until.ts";
import { compareFiles } from "./files.ts";
import { assertIntact } from "./intact.ts";
import { assertNobodyFramed, assertNotBackdated, assertWithheld } from "./invariants.ts";
import { isShareLie, type Lie } from "./model.ts";
import { Observer } from "./observer.ts";
import { drawObstruction } from "./obstructions.ts";
import { assertOutagesNamed } from "./outages.ts";
import { assertSecrecy } from "./secrecy.ts";
import { assertEpochsClosed, assertIdle, assertVerdict } from "./settled.ts";
import { disturb } from "./steps/accidents.ts";
import { compareBucket } from "./steps/buckets.ts";
import { drawSourceLies } from "./steps/catching-up.ts";
import { compareEmbargoes } from "./steps/embargoes.ts";
import { compareRegisters } from "./steps/registers.ts";
import { silence } from "./steps/share-lies.ts";
import { operationOf, type WalkStep } from "./steps/steps.ts";
import { drawCatchUpSteps, drawSecretSteps, drawSwarmSteps, drawTourSteps } from "./swarm.ts";
import { type Ground, type Setting, World } from "./world.ts";

const lies = ["corrupt", "stale", "withhold", "forget", "drip"] as const;

/** Time within which everything acknowledged must be readable, milliseconds. */
const readableMs = 10_000;

async function compareMessages({ model, servers, net }: World): Promise<void> {
  const last = Math.max(-1, ...model.log.keys());
  if (last < 0) return;
  const first = Math.max(model.dropsHistory ? Math.min(...model.log.keys()) : 0, last - 20);
  const stop = AbortSignal.timeout(readableMs);
  const reader = new BroadcastReader({ trust: net.trust, servers, from: first });
  for await (const { index, bytes } of reader.messages(stop)) {
    const text = model.log.get(index);
    if (text !== undefined) assert.equal(Buffer.from(bytes).toString(), text, `message ${index}`);
    if (index >= last) return;
  }
  assert.fail(`message ${last} cannot be read`);
}

/** What a fresh client and one with memory must be able to read after each step. */
async function check(world: World): Promise<void> {
  let why: unknown;
  const isReadable = async (): Promise<boolean> => {
    try {
      await compareFiles(world, world.reader());
      await compareFiles(world, world.remembering);
      await compareEmbargoes(world, world.remembering);
      await compareMessages(world);
      return true;
    } catch (error) {
      why = error;
      return false;
    }
  };
  await until(isReadable, readableMs, "everything acknowledged is readable").catch(() => {
    throw why;
  });
  await compareRegisters(world, readableMs);
  assert.deepEqual(world.ground.failures ?? [], [], "no host stops by itself");
  assert.deepEqual(world.observer?.skipped ?? [], [], "execution skips nothing");
  await assertSecrecy(world);
  await compareBucket(world);
  await assertNobodyFramed(world);
  await assertWithheld(world);
}

/** Time within which a host that was away must have everything, milliseconds. */
const wholeMs = 60_000;

/** With all honest hosts up, and the liar silent about shares, nothing may be amiss but what the model knows of. */
async function checkSettled(world: World): Promise<void> {
  const { model, observer } = world;
  if (observer?.liar !== undefined) observer.liar.strategy = silence;
  // A new network has no state that it could show.
  const isBegun = model.files.size + model.log.size + model.embargoes.size > 0;
  if (isBegun && (model.liars.size === 0 || isShareLie(model.lie))) await assertVerdict(world);
  await assertEpochsClosed(world);
  await assertIdle(world);
  await assertSecrecy(world);
}

/** At the end, all hosts are up, and each honest one alone must give everything. Then its data must be sound. */
async function checkEach(world: World): Promise<void> {
  const { model, hosts } = world;
  for (const name of model.wrongClocks) world.ground.setClock?.(name, 0);
  for (const name of model.stopped) await world.host(name).start();
  model.stopped.clear();
  await checkSettled(world);
  const kept = hosts.filter(({ name, isRunning }) => isRunning && !model.liars.has(name));
  for (const { name, url } of kept) {
    let why = "";
    const isWhole = (): Promise<boolean> =>
      compareFiles(world, world.reader([url])).then(
        () => true,
        (error: unknown) => {
          why = String(error);
          return false;
        },
      );
    await until(isWhole, wholeMs, `${name} has everything`).catch((error: unknown) => {
      throw new Error(`${String(error)}: ${why}`);
    });
  }
  await assertOutagesNamed(world);
  for (const host of kept) {
    if (host.isRunning) await host.kill();
    await assertIntact(world, host);
  }
}

/** Why a walk failed, and at which step. */
export interface WalkFailure {
  readonly at: number;
  readonly why: Error;
  readonly typed: readonly string[];
}

/** Takes steps in a new network. Returns the first failure. Steps that are impossible at their turn are left out. */
function take(
  steps: readonly WalkStep[],
  setting: Setting,
  { ground, onPairs }: ReportOptions,
): Promise<WalkFailure | undefined> {
  return ground.play(setting.seed, async () => {
    const world = await World.start(setting, ground);
    const lie = isShareLie(setting.lie) ? setting.lie : undefined;
    world.observer = ground.tap && new Observer(world, ground.tap, { seed: setting.seed, lie });
    try {
      for (const [at, step] of steps.entries()) {
        const why = await takeStep(world, step);
        if (why !== undefined) return { at, why, typed: world.typed };
        if (world.model.isOver) return undefined;
      }
      return await checkEach(world).then(
        () => undefined,
        (why: Error) => ({ at: steps.length - 1, why, typed: world.typed }),
      );
    } finally {
      onPairs?.(world.pool.pairs);
      await world.close();
    }
  });
}

async function takeStep(world: World, step: WalkStep): Promise<Error | undefined> {
  const operation = operationOf(step);
  if (operation.when?.(world.model) === false) return undefined;
  const random = new Prng(step.seed);
  world.observer?.liar?.drawStrategy(new Prng(step.seed + 1));
  drawSourceLies(world, new Prng(step.seed + 3));
  drawObstruction(world, new Prng(step.seed + 4));
  world.pool.beginStep(step.seed + 2);
  const { model } = world;
  const { epoch } = model;
  const startedMs = Date.now();
  try {
    const disturbed = operation.isSteady === true ? undefined : disturb(world, random);
    // Awaited below, unless the operation fails first.
    disturbed?.catch(() => undefined);
    await operation.run(world, random);
    await disturbed;
    world.ground.obstruct?.(undefined);
    if (model.dropsHistory && model.epoch > epoch) model.log.clear();
    if (!world.model.isOver) await check(world);
    assertNotBackdated(world, startedMs);
    return undefined;
  } catch (why) {
    return why as Error;
  }
}

/** What a failure says, without the names and numbers that differ from walk to walk. */
const kindOf = ({ why }: WalkFailure): string =>
  why.message.slice(0, 120).replaceAll(/[0-9a-f]*\d[0-9a-f]*/g, "");

/** Leaves out steps as long as the walk fails in the same way: halves, then quarters, then single ones. */
async function shorten(
  walk: Walk,
  failure: WalkFailure,
  ground: Ground,
): Promise<{ readonly steps: readonly WalkStep[]; readonly failure: WalkFailure }> {
  let least = { steps: walk.steps.slice(0, failure.at + 1), failure };
  for (let size = Math.ceil(least.steps.length / 2); size >= 1; size = size >> 1)
    for (let from = 0; from < least.steps.length - 1;) {
      const { steps } = least;
      const rest = steps.filter((_, i) => i < from || i >= from + size || i === steps.length - 1);
      const again = await take(rest, walk.setting, { ground });
      if (again === undefined || kindOf(again) !== kindOf(failure)) from += size;
      else least = { steps: rest.slice(0, again.at + 1), failure: again };
    }
  return least;
}

/** A list of steps, and what it begins with. */
export interface Walk {
  readonly says: string;
  readonly setting: Setting;
  readonly steps: readonly WalkStep[];
}

/** What a walk is about. */
interface Theme {
  readonly draw: (random: Prng, count: number) => readonly WalkStep[];
  /** One in so many walks has no liar. */
  readonly honestOneIn: number;
  /** By default, the lie is drawn. */
  readonly lie?: Lie;
}

/** Two seeds of 16 are about threshold keys and embargoes, two about catching up, one has a writer that holds up requests, and three take many steps on one tree. */
function themeOf(seed: number): Theme {
  const rest = seed % 16;
  if (rest === 3 || rest === 4) return { draw: drawSecretSteps, honestOneIn: 3, lie: "shares" };
  if (rest === 9) return { draw: drawSwarmSteps, honestOneIn: 8, lie: "obstructs" };
  if (rest === 11 || rest === 12) return { draw: drawCatchUpSteps, honestOneIn: 4, lie: "sources" };
  return { draw: rest >= 13 ? drawTourSteps : drawSwarmSteps, honestOneIn: 2 };
}

/** Draws a walk. */
export function walkOf(seed: number, steps: number): Walk {
  const random = new Prng(seed);
  const consensus = ["dag", "dag", "pbft", "collector"][random.below(4)] ?? "dag";
  const { draw, honestOneIn, lie: ownLie } = themeOf(seed);
  const others: readonly Lie[] =
    consensus === "dag" ? [...lies, "backdate", "backdate"] : [...lies, "reopen"];
  const isTour = draw === drawTourSteps;
  const isHonest = random.below(honestOneIn) === 0 || isTour;
  const lie = isHonest ? undefined : (ownLie ?? others[random.below(others.length)]);
  const drawn = draw(random, steps);
  const isSmall = consensus === "dag" && lie === undefined && random.below(3) === 0;
  const protocol = random.below(4) === 0 ? protocolVersions.oldest : protocolVersions.newest;
  // One of these two is the liar, if there is one.
  const preferred = `w${random.below(2)}`;
  const setting = { seed, consensus, lie, protocol, preferred, writers: isSmall ? 3 : 4 } as const;
  return { says: `seed ${seed}`, setting: { ...setting, hasOneTree: isTour }, steps: drawn };
}

interface ReportOptions {
  readonly ground: Ground;
  readonly onShortening?: (first: WalkFailure) => void;
  /** Receives the pairs of features that met on a tree. */
  readonly onPairs?: (pairs: readonly string[]) => void;
}

/** Walks. Returns a report of the failure; with `onShortening`, by the fewest commands that show it. */
export async function report(walk: Walk, options: ReportOptions): Promise<string | undefined> {
  const { ground, onShortening } = options;
  const first = await take(walk.steps, walk.setting, options);
  if (first === undefined) return undefined;
  const isShortened = onShortening !== undefined;
  onShortening?.(first);
  const { steps, failure } = isShortened
    ? await shorten(walk, first, ground)
    : { steps: walk.steps, failure: first };
  const { consensus, lie, writers = 4 } = walk.setting;
  const typed = failure.typed.filter((line, i) => line !== failure.typed[i - 1]);
  return [
    `${walk.says}: step ${first.at + 1} fails (${consensus}, ${writers} writers${lie === undefined ? "" : `, one writer lies: ${lie}`})`,
    `  ${failure.why.message.trim().replaceAll("\n", "\n  ")}`,
    ...(isShortened ? [`  steps: ${steps.map(({ name }) => name).join(" · ")}`] : []),
    ...typed.map((line) => `    ${line}`),
  ].join("\n");
}
