import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { assertIntact } from "../intact.ts";
import { anyWriter, isCalm, mayLie } from "../model.ts";
import type { Operation } from "../operation.ts";
import { statusOf, type World } from "../world.ts";

/** Time within which a writer that lost its data must sign again, milliseconds. */
const signsAgainMs = 30_000;

export async function stop(world: World, name: string): Promise<void> {
  await world.host(name).kill();
  world.model.stopped.add(name);
  world.model.mayLackShares = true;
}

export async function start(world: World, name: string): Promise<void> {
  world.typed.push(`smalti start --home ${name}`);
  await world.host(name).start();
  world.model.stopped.delete(name);
}

/** A writer fetches only from other writers, so it cannot get back the heights that all of them have dropped. */
function recordDataLoss({ model }: World, name: string): void {
  const heightsOf = (host: string): number => model.retention.get(host) ?? Number.POSITIVE_INFINITY;
  const others = model.writers.filter((other) => other !== name);
  if (others.every((other) => heightsOf(other) < heightsOf(name))) model.lostOldest.add(name);
}

export async function signsAgain(world: World, name: string): Promise<void> {
  const { url } = world.host(name);
  const isSigning = async (): Promise<boolean> => (await statusOf(url))?.isSigning === true;
  await until(isSigning, signsAgainMs, `${name} signs again`);
}

/** Restarts a host with other settings. */
export async function reconfigure(
  world: World,
  name: string,
  edit: (home: string) => Promise<void>,
): Promise<void> {
  await stop(world, name);
  await edit(world.host(name).home);
  await start(world, name);
  if (world.model.writers.includes(name)) await signsAgain(world, name);
}

/** In every third step, a writer dies or is cut off for a while as people are at work. */
export function disturb(world: World, random: Prng): Promise<void> | undefined {
  const { length } = world.model.writers;
  const [lot, who, ms] = [random.below(6), random.below(length), random.below(800)];
  const name = world.model.writers[who];
  if (lot > 1 || name === undefined || !isCalm(world.model)) return undefined;
  // A writer without a share and a replaced liar each use up the one fault that their sharing tolerates.
  if (world.model.holdsKey && world.model.mayLackShares && world.observer?.liar !== undefined)
    return undefined;
  const { cutOff } = world.ground;
  if (lot === 1 && cutOff !== undefined) {
    world.model.mayLackShares = true;
    world.typed.push(`# ${name} is cut off for a while, ${ms} ms later`);
    return sleep(ms).then(async () => {
      const connect = cutOff([name]);
      await sleep(10 * ms);
      connect();
    });
  }
  world.typed.push(`(sleep 0.${String(ms).padStart(3, "0")}; kill ${name}) &`);
  return sleep(ms).then(() => stop(world, name));
}

/** All hosts are off for some days, and start again. A quiet network that runs takes long to simulate. */
export async function sleepDays(world: World, days: number): Promise<void> {
  const { hosts, typed } = world;
  const isFresh = (): Promise<boolean> =>
    world
      .reader()
      .newestHead()
      .then(
        () => true,
        () => false,
      );
  // A new network has nothing yet that the writers could vouch for.
  const isBegun = await isFresh();
  typed.push(`# all hosts are off for ${days} days`);
  // Others are gone for good.
  const up = hosts.filter(({ isRunning }) => isRunning);
  for (const host of up) await host.kill();
  await sleep(days * 86_400_000);
  await Promise.all(up.map((host) => host.start()));
  if (isBegun) await until(isFresh, 90_000, "the writers vouch for the newest state again");
}

/** Accidents of writers and disks, and what operators do about them. */
export const accidents = {
  "stop a writer": {
    weight: 4,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const name = anyWriter(world.model, random);
      world.typed.push(`kill ${name}`);
      await stop(world, name);
    },
  },
  "a clock goes wrong": {
    weight: 3,
    isSteady: true,
    when: (model) => isCalm(model) && mayLie(model),
    run: async ({ ground, model, typed }, random) => {
      const name = anyWriter(model, random);
      if (ground.setClock === undefined) return;
      const days = [1 / 1440, 30, 365, -1 / 1440, -30][random.below(5)] ?? 0;
      typed.push(`# the clock of ${name} goes wrong by ${days} days`);
      ground.setClock(name, days * 86_400_000);
      model.wrongClocks.add(name);
      model.hadWrongClock = true;
    },
  },
  "the network stops, and a client's clock is slow": {
    weight: 2,
    isSteady: true,
    when: (model) => isCalm(model) && !model.hadWrongClock && model.files.size > 0,
    run: async (world) => {
      const { model, ground, net } = world;
      if (ground.setClock === undefined) return;
      const names = model.writers.slice(0, 2);
      world.typed.push(`kill ${names.join(" ")}; sleep 120`);
      for (const name of names) await stop(world, name);
      await sleep(120_000);
      const ls = ["ls", [...model.files.keys()][0] ?? "", "--max-age", "60s"];
      const from = ["--genesis", net.genesisFile, "--from", ...world.servers];
      for (const clockMs of [0, -365 * 86_400_000])
        await assert.rejects(world.run(ls, from, { clockMs }), /STALE|CLOCK_WRONG/);
      for (const name of names) await start(world, name);
    },
  },
  "all hosts are off for days": {
    weight: 2,
    isSteady: true,
    // Releases appear at their time, whoever sleeps.
    when: (model) => isCalm(model) && model.embargoes.size === 0,
    run: (world, random) => sleepDays(world, 1 + random.below(3)),
  },
  "check the data of a writer": {
    weight: 3,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const name = anyWriter(world.model, random);
      world.typed.push(`kill ${name}`);
      await stop(world, name);
      await assertIntact(world, world.host(name));
      await start(world, name);
    },
  },
  "back up a disk": {
    weight: 2,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const name = anyWriter(world.model, random);
      world.typed.push(`kill ${name}; cp -r ${name}/data backup-${name}`);
      await stop(world, name);
      world.backups.set(name, await world.ground.backup(world.host(name).home));
      await start(world, name);
    },
  },
  "a disk fails, and its backup is used": {
    weight: 4,
    isSteady: true,
    when: isCalm,
    run: async (world) => {
      const [name, restore] = [...world.backups].find(([one]) =>
        world.model.writers.includes(one),
      ) ?? [undefined, undefined];
      if (name === undefined) return;
      world.backups.delete(name);
      world.typed.push(`kill ${name}; rm -r ${name}/data; cp -r backup-${name} ${name}/data`);
      await stop(world, name);
      await restore();
      recordDataLoss(world, name);
      await start(world, name);
      await signsAgain(world, name);
    },
  },
  "lose the state of writers": {
    weight: 3,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const { writers } = world.model;
      const names = random.below(2) === 0 ? [...writers] : [anyWriter(world.model, random)];
      for (const name of names) {
        world.typed.push(`kill ${name}; rm -r ${name}/data/state`);
        await stop(world, name);
        await rm(join(world.host(name).home, "data", "state"), { recursive: true });
      }
      for (const name of names) await start(world, name);
      for (const name of names) await signsAgain(world, name);
      // A writer that rebuilt its state serves nothing until it has a checkpoint.
      const isServing = (): Promise<boolean> =>
        world
          .reader(world.writers)
          .head()
          .then(
            () => true,
            () => false,
          );
      if (world.model.files.size > 0) await until(isServing, signsAgainMs, "a writer serves again");
    },
  },
  "lose a disk": {
    weight: 3,
    isSteady: true,
    when: isCalm,
    run: async (world, random) => {
      const name = anyWriter(world.model, random);
      const { home } = world.host(name);
      world.typed.push(`kill ${name}; rm -r ${name}/data`);
      await stop(world, name);
      await rm(join(home, "data"), { recursive: true, force: true });
      recordDataLoss(world, name);
      await start(world, name);
      await signsAgain(world, name);
    },
  },
} as const satisfies Record<string, Operation>;

/** The end of every accident that lasts. */
export const restart = {
  "start it again": {
    weight: 10,
    isSteady: true,
    when: ({ stopped, wrongClocks }) => stopped.size + wrongClocks.size > 0,
    run: async (world) => {
      for (const name of [...world.model.stopped]) await start(world, name);
      for (const name of world.model.wrongClocks) world.ground.setClock?.(name, 0);
      world.model.wrongClocks.clear();
    },
  },
} as const satisfies Record<string, Operation>;
