import { setTimeout as sleep } from "node:timers/promises";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { isCalm, type Model, mayLie } from "../model.ts";
import type { Operation } from "../operation.ts";
import type { World } from "../world.ts";
import { signsAgain, start, stop } from "./accidents.ts";
import { endEpoch, entered, joined } from "./members.ts";
import { readRegister } from "./registers.ts";

/** Draws two different honest writers. */
function twoHonest({ writers, liars }: Model, random: Prng): readonly [string, string] {
  const honest = writers.filter((name) => !liars.has(name));
  const draw = (): string => defined(honest.splice(random.below(honest.length), 1)[0], "a writer");
  return [draw(), draw()];
}

async function kill(world: World, name: string): Promise<void> {
  world.typed.push(`kill ${name}`);
  await stop(world, name);
}

/** A writer that was away keeps its keys in the next epoch. When that ends, it prepares new ones, and is restarted. */
async function restartAtEnd(world: World, random: Prng): Promise<void> {
  const [late, down] = twoHonest(world.model, random);
  await kill(world, late);
  await endEpoch(world);
  await start(world, late);
  await signsAgain(world, late);
  await kill(world, down);
  // The end waits ten seconds for the writer that is down.
  const restart = async (): Promise<void> => {
    await sleep(2000 + random.below(6000));
    await kill(world, late);
    await start(world, late);
  };
  await Promise.all([endEpoch(world), restart()]);
}

/** A writer misses the ends of two epochs. Between them, it runs too briefly to catch up. */
async function returnBriefly(world: World, random: Prng): Promise<void> {
  const [late] = twoHonest(world.model, random);
  for (let i = 0; i < 2; i++) {
    await kill(world, late);
    await endEpoch(world);
    await sleep(10_000);
    await start(world, late);
    await sleep(random.below(2000));
  }
  await signsAgain(world, late);
}

/**
 * A writer misses a write, and two others that have it leave in the same epoch. The new writers cannot reach them,
 * and so depend on those that stay. They may be late, but nobody may read an older value.
 */
async function replaceTwo(world: World, random: Prng): Promise<void> {
  const { model, net } = world;
  const leaving = twoHonest(model, random);
  const isStaying = (one: string): boolean => !leaving.includes(one) && !model.liars.has(one);
  const lacking = defined(model.writers.find(isStaying), "a third honest writer");
  const [name, value] = ["missed", `${random.next()}`];
  await kill(world, lacking);
  await world.type("ref", "set", name, value, "--key", net.publisherKey);
  model.registers.set(name, value);
  model.unsure.delete(name);
  await start(world, lacking);
  const successors = new Map<string, string>();
  for (const old of leaving)
    successors.set(old, await joined(world, `n${random.next()}`, (to) => ["replace", old, to]));
  world.typed.push(`# for a while, the new writers cannot reach ${leaving.join(" and ")}`);
  world.ground.cutOff?.(leaving, [...successors.values()]);
  await world.type("epoch", "end", ...world.signing());
  model.writers = model.writers.map((one) => successors.get(one) ?? one);
  await entered(world);
  await sleep(1000);
  // The liar has the value too, and need not tell it.
  const connect = world.ground.cutOff?.([...model.liars]);
  await readRegister(world, name);
  connect?.();
}

/** Ends of epochs at which several things go wrong together. Single steps would rarely meet like this. */
export const handOvers = {
  "a writer misses the end of one epoch, and restarts during the next": {
    weight: 2,
    isSteady: true,
    when: (model) => isCalm(model) && mayLie(model),
    run: restartAtEnd,
  },
  "a writer returns briefly between the ends of two epochs": {
    weight: 2,
    isSteady: true,
    when: (model) => isCalm(model) && mayLie(model),
    run: returnBriefly,
  },
  "replace two writers while a third one lacks a register": {
    weight: 2,
    isSteady: true,
    when: (model) =>
      mayLie(model) &&
      model.epoch < 8 &&
      // A liar must take part in the order and store registers, as it does if it only denies them later.
      isCalm(model.lie === "forget" ? { ...model, liars: new Set() } : model),
    run: replaceTwo,
  },
} as const satisfies Record<string, Operation>;
