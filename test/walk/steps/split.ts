import assert from "node:assert/strict";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { isCalm, mayLie } from "../model.ts";
import { readableFiles } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { sameText, statusOf, type World } from "../world.ts";
import { start, stop } from "./accidents.ts";

/**
 * Time within which a split can be proposed, milliseconds. The network must have stood still for a minute first.
 */
const splitMs = 120_000;

/** Runs a command with the home of a host, as its operator does. */
export const operate = (world: World, host: string, ...args: readonly string[]): Promise<string> =>
  world.run([...args, "--home", world.host(host).home]);

/** Waits until a writer may propose a split. Returns the plan. */
export async function propose(world: World, name: string): Promise<string> {
  // Somebody waits for the order, and in vain.
  const append = ["log", "append", "waits", "--home", world.host(name).home];
  await world.run(append, [], { killAfterMs: 1000 }).catch(() => undefined);
  let plan = "";
  const isProposed = async (): Promise<boolean> => {
    const said = await operate(world, name, "split", "propose", "-o", "json").catch(() => "");
    if (said !== "") ({ plan } = JSON.parse(said) as { plan: string });
    return said !== "";
  };
  await until(isProposed, splitMs, `${name} may propose a split`);
  return plan;
}

/**
 * Two writers agree to go on without the others, which are down or already a group of their own. The second may have
 * newer updates. Then it must propose.
 */
export async function found(world: World, members: readonly string[]): Promise<void> {
  const [first = "", second = ""] = members;
  const plan = await propose(world, first);
  let why = "";
  const hasJoined = (): Promise<boolean> =>
    operate(world, second, "split", "join", plan).then(
      () => true,
      (error: unknown) => {
        why = String(error);
        return why.includes("OUTDATED_PLAN");
      },
    );
  await until(hasJoined, 20_000, `${second} joins the plan`);
  if (why.includes("OUTDATED_PLAN")) return found(world, [second, first]);
  const { group } = world.net.trust.network;
  const areApart = async (): Promise<boolean> => {
    const [one, other] = await Promise.all(members.map((name) => statusOf(world.host(name).url)));
    return one !== undefined && one.group !== group && one.group === other?.group;
  };
  await until(areApart, 20_000, `${first} and ${second} are a group`);
}

/** Compares what a group has with the model, by commands with the home of a member. */
async function compare(world: World, host: string): Promise<void> {
  for (const { tree, path, text } of readableFiles(world.model))
    sameText(await operate(world, host, "cat", `${tree}/${path}`), text, `${tree}/${path}`);
}

/** The network splits into two halves. Both have all of the past, and can take over what the other publishes. */
async function split(world: World, random: Prng): Promise<void> {
  const { writers } = world.model;
  const [a, b] = [writers.slice(0, 2), writers.slice(2)];
  world.typed.push(`kill ${b.join(" ")}`);
  for (const name of b) await stop(world, name);
  await found(world, a);
  for (const name of b) await start(world, name);
  await found(world, b);
  const key = ["--key", world.net.publisherKey];
  const texts = [`${random.next()}`, `${random.next()}`];
  for (const [i, [host = ""]] of [a, b].entries()) {
    await compare(world, host);
    const tree = await world.tree(new Map([["f", texts[i] ?? ""]]));
    await operate(world, host, "publish", tree, `half${i}`, ...key);
  }
  const [[here = ""], [there = ""]] = [a, b];
  await operate(world, here, "split", "rejoin", "--other", world.host(there).url);
  assert.equal(await operate(world, here, "cat", "half1/f"), texts[1]);
  if (world.model.hasKey) {
    const { stdout } = await world.ground.run(["check"], { home: world.host(here).home });
    assert.match(stdout, /^problem: key joint was lost/m);
    const creation = operate(world, here, "key", "create", "joint", ...world.signing());
    await assert.rejects(creation, /publisher revoke/);
  }
  await refoundGroup(world, random, a);
  world.model.isOver = true;
}

/** A group of two loses a member, and continues with a new one. */
async function refoundGroup(world: World, random: Prng, members: readonly string[]): Promise<void> {
  const [kept = "", lost = ""] = members;
  await stop(world, lost);
  const before = (await statusOf(world.host(kept).url))?.epoch;
  const { home, url } = world.host(kept);
  const name = `n${random.next()}`;
  const request = await world.joiner(name, {
    genesis: join(home, "config", "genesis.json"),
    source: url,
  });
  await world.host(name).start();
  const out = ["--out", join(world.directory, `${name}.refounding`)];
  await operate(
    world,
    kept,
    "epoch",
    "refound",
    request,
    "--keep",
    kept,
    ...out,
    ...world.signing(),
  );
  const epochOf = async (host: string): Promise<unknown> =>
    (await statusOf(world.host(host).url))?.epoch;
  const hasResumed = async (): Promise<boolean> => {
    const epoch = await epochOf(kept);
    return epoch !== undefined && epoch !== before && epoch === (await epochOf(name));
  };
  await until(hasResumed, splitMs, `${kept} and ${name} are a committee`);
  const tree = await world.tree(new Map([["f", name]]));
  await operate(world, kept, "publish", tree, "half0", "--key", world.net.publisherKey);
  await compare(world, name);
}

/** What operators do when two halves of the writers no longer reach each other. */
export const splits = {
  "split the network": {
    weight: 2,
    isSteady: true,
    // An empty network has certified nothing from which the halves could go on.
    when: (model) => mayLie(model) && isCalm(model) && model.files.size > 0,
    run: split,
  },
} as const satisfies Record<string, Operation>;
