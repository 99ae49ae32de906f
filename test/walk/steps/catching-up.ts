import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { sourceTactics } from "../../../sim/adversaries/lying-source.ts";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { editConfig } from "../../support/hosts/edit-config.ts";
import { isCalm, type Model } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles, reachesAllHosts } from "../publishing.ts";
import { eventually } from "../settled.ts";
import { type SourceLies, sourceRoutes } from "../source-lies.ts";
import type { EpochPoint } from "../tap.ts";
import { statusOf, type World } from "../world.ts";
import { signsAgain, start, stop } from "./accidents.ts";
import { endEpoch, entered } from "./members.ts";
import { limitRetention, mayCollectNow } from "./retention.ts";

const pick = <T>(random: Prng, items: readonly T[]): T =>
  defined(items[random.below(items.length)], "an item");

const gone = "claiming that history is gone";
const everywhere = (tactic: string): SourceLies =>
  Object.fromEntries(sourceRoutes.map((route) => [route, tactic]));

/** Lies that need each other: a host reaches a later route only if the earlier ones let it. */
const plots: readonly SourceLies[] = [
  everywhere("trickling"),
  everywhere("crawling"),
  everywhere("any"),
  { hops: "denying", commits: "denying" },
  { hops: "denying", commits: gone },
  { commits: gone, offer: "frozen" },
  { commits: gone, offer: "rewriting" },
  ...["refusing", "silent", "trickling", "rewriting", "truncating", "frozen"].map((pieces) => ({
    commits: gone,
    pieces,
  })),
];

/** Draws how the liar responds to hosts that catch up, if the walk has such a liar. */
export function drawSourceLies(world: World, random: Prng): void {
  if (world.model.lie !== "sources") return;
  const routes = sourceRoutes.filter(() => random.below(3) > 0);
  const mixed = Object.fromEntries(routes.map((route) => [route, pick(random, sourceTactics)]));
  tell(world, random.below(2) === 0 ? mixed : pick(random, plots));
}

function tell({ ground, typed }: World, lies: SourceLies): void {
  typed.push(`# the liar's responses: ${JSON.stringify(lies)}`);
  ground.sourceLiar?.tell(lies);
}

/** A writer that lies only as a source takes part in the order, so the others can spare one more. */
const canSpareWriter = (model: Model): boolean =>
  isCalm(model.lie === "sources" ? { ...model, liars: new Set() } : model);

/** Draws the reader, or an honest writer if the committee can do without it. */
function drawVictim({ model }: World, random: Prng): string {
  const writer = pick(
    random,
    model.writers.filter((name) => !model.liars.has(name)),
  );
  return random.below(3) > 0 && canSpareWriter(model) ? writer : "r0";
}

async function publish(world: World): Promise<number> {
  const tree = world.pool.tree("publish");
  const files = new Map([["f", world.pool.text(tree)]]);
  return (await addFiles(world, { tree, files })).height;
}

/** The hosts reach the newest epoch, the writers among them sign in it, and every honest host serves a new update. */
async function assertCurrent(world: World, names: readonly string[]): Promise<void> {
  const { model } = world;
  for (const name of names) {
    await eventually(async () => {
      const status = await statusOf(world.host(name).url);
      assert.equal(status?.epoch, model.epoch, `${name} is in epoch ${model.epoch}`);
    });
    if (model.writers.includes(name)) await signsAgain(world, name);
  }
  await reachesAllHosts(world, await publish(world));
}

interface Interruption {
  /** The first of them that reaches the point stops all. */
  readonly names: readonly string[];
  readonly points: readonly EpochPoint[];
}

/** Stops hosts shortly after a drawn point, if that is reached during `work`, and starts them again a while later. */
async function interrupt(
  world: World,
  random: Prng,
  { names, points, work }: Interruption & { readonly work: () => Promise<void> },
): Promise<void> {
  const { tap, terminate } = world.ground;
  const point = pick(random, points);
  const delayMs = random.below(2 ** random.below(10)) / 4;
  const downMs = random.below(2 ** random.below(15));
  const isGentle = terminate !== undefined && random.below(3) === 0;
  const restart = async (): Promise<void> => {
    await sleep(delayMs);
    const signal = isGentle ? "TERM" : "KILL";
    world.typed.push(`kill -${signal} ${names.join(" ")} # ${delayMs} ms after: ${point}`);
    if (isGentle) await Promise.all(names.map(terminate));
    for (const name of names) await stop(world, name);
    await sleep(downMs);
    await Promise.all(names.map((name) => start(world, name)));
  };
  let restarted: Promise<void> | undefined;
  const unwatch = tap?.watch((host, reached) => {
    if (reached !== point || !names.includes(host)) return;
    restarted ??= restart();
    // Awaited below.
    restarted.catch(() => undefined);
  });
  try {
    await work();
  } finally {
    unwatch?.();
    await restarted;
  }
}

const changePoints = ["last batch", "leaving", "opening", "snapshot", "snapshot named"] as const;
/** Time within which a host passes all points of an epoch change that the writers have completed, milliseconds. */
const changeMs = 5000;

async function interruptEpochChange(
  world: World,
  random: Prng,
  names: readonly string[],
): Promise<void> {
  await publish(world);
  const work = async (): Promise<void> => {
    // The command may lose its servers. The epoch must end all the same, since its last batch is ordered by then.
    const failure = await world.type("epoch", "end", ...world.signing()).then(() => "", String);
    assert.ok(failure === "" || names.length > 1, failure);
    await sleep(changeMs);
  };
  await interrupt(world, random, { names, points: changePoints, work });
  await entered(world);
  await assertCurrent(world, names);
}

/** Stops a host, and lets up to three epochs pass. In half of the cases, it will prefer a snapshot to their batches. */
async function missEpochs(world: World, random: Prng, name: string): Promise<void> {
  world.typed.push(`kill ${name}`);
  await stop(world, name);
  if (random.below(2) === 0) {
    world.typed.push(`# ${name} gets [sync] replay_max = 1`);
    await editConfig(world.host(name).home, { sync: { replay_max: 1 } });
  }
  for (let left = 1 + random.below(3); left > 0; left--) {
    await publish(world);
    await endEpoch(world);
    await sleep(random.below(2 * changeMs));
    // A liar that repeats its first offer then has an old one.
    for (const liar of world.model.liars)
      await fetch(`${world.host(liar).url}/.smalti/state`, {
        signal: AbortSignal.timeout(100),
      }).catch(() => undefined);
  }
}

/** For this long, a host that returns may reach only the liar, milliseconds. A silent source is given up before. */
const aloneMs = 20_000;

async function returnLate(world: World, random: Prng, name: string): Promise<void> {
  await missEpochs(world, random, name);
  await start(world, name);
  // Otherwise an honest source has usually supplied everything before the liar's turn.
  if (world.model.lie === "sources" && random.below(4) > 0) {
    world.typed.push(`# at first, ${name} reaches only the liar`);
    const others = world.honestHosts.flatMap((host) => (host.name === name ? [] : [host.name]));
    const connect = world.ground.cutOff?.([name], others);
    await sleep(aloneMs);
    connect?.();
  }
  await assertCurrent(world, [name]);
}

/** Time within which a reader that follows a writer, or one of its followers, serves an update, milliseconds. */
const promptMs = 3000;

/** While no writer runs, readers follow one another. They must not stay in that cycle. */
async function restartWriters(world: World, random: Prng): Promise<void> {
  const { writers } = world.model;
  await publish(world);
  // Readers need some time to meet.
  await sleep(40_000);
  world.typed.push(`kill ${writers.join(" ")}`);
  for (const name of writers) await stop(world, name);
  await sleep(2000 + random.below(10_000));
  await Promise.all(writers.map((name) => start(world, name)));
  await assertCurrent(world, writers);
  for (let i = 0; i < 3; i++) {
    const height = await publish(world);
    const startedMs = Date.now();
    await reachesAllHosts(world, height);
    const tookMs = Date.now() - startedMs;
    assert.ok(tookMs <= promptMs, `all hosts serve height ${height} promptly, not in ${tookMs} ms`);
  }
}

const mayPassEpochs = ({ stopped, wrongClocks, epoch }: Model): boolean =>
  stopped.size + wrongClocks.size === 0 && epoch < 12;

/** Hosts that miss an epoch change, or a part of one. */
export const catchingUp = {
  // Otherwise replay arrives before a snapshot.
  "all hosts drop their history": {
    weight: 1,
    isSteady: true,
    isOpening: true,
    when: (model) => mayCollectNow(model) && model.retention.size === 0,
    run: (world, random) => limitRetention(world, random, { dropsAllHistory: true }),
  },
  "a host misses epochs": {
    weight: 4,
    isSteady: true,
    when: mayPassEpochs,
    run: (world, random) => returnLate(world, random, drawVictim(world, random)),
  },
  "a host misses epochs, and stops as it catches up": {
    weight: 4,
    isSteady: true,
    when: mayPassEpochs,
    run: async (world, random) => {
      const name = drawVictim(world, random);
      await missEpochs(world, random, name);
      await start(world, name);
      const work = (): Promise<void> => sleep(3 * changeMs);
      const points = ["leaving", "piece", "installing"] as const;
      await interrupt(world, random, { names: [name], points, work });
      await assertCurrent(world, [name]);
    },
  },
  "a host stops inside an epoch change": {
    weight: 6,
    isSteady: true,
    when: mayPassEpochs,
    run: (world, random) => interruptEpochChange(world, random, [drawVictim(world, random)]),
  },
  "several writers stop inside an epoch change": {
    weight: 3,
    isSteady: true,
    when: (model) => mayPassEpochs(model) && canSpareWriter(model) && model.writers.length > 1,
    run: (world, random) => {
      const { writers } = world.model;
      const names = random.shuffled(writers).slice(0, 2 + random.below(writers.length - 1));
      return interruptEpochChange(world, random, names);
    },
  },
  "all writers are away, and readers return to them": {
    weight: 1,
    isSteady: true,
    when: isCalm,
    run: restartWriters,
  },
} as const satisfies Record<string, Operation>;
