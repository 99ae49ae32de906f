import assert from "node:assert/strict";
import { once } from "node:events";
import { rm } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { isCalm, type Model, mayLie } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles } from "../publishing.ts";
import { assertEpochsClosed } from "../settled.ts";
import { statusOf, type World } from "../world.ts";
import { endEpoch, inEpoch, joined, keysOf } from "./members.ts";
import { operate, propose } from "./split.ts";

const mayRefound = (model: Model): boolean =>
  mayLie(model) && isCalm({ ...model, liars: new Set() }) && model.planned === undefined;
/** These stories leave one writer of four faulty, or keep too few shareholders. */
const hasNoSecrets = (model: Model): boolean =>
  mayRefound(model) && isCalm(model) && !model.hasKey && model.embargoes.size === 0;

/** Publishes, since messages of the last second before a loss may be lost, and waits until all hosts have that. */
async function settle(world: World): Promise<void> {
  const tree = world.pool.tree("publish");
  await addFiles(world, { tree, files: new Map([["f", world.pool.text(tree)]]) });
  const areEqual = async (): Promise<boolean> => {
    const all = await Promise.all(world.servers.map(statusOf));
    return new Set(all.map((one) => `${one?.height} ${one?.messages}`)).size === 1;
  };
  await until(areEqual, 20_000, "all hosts have the same");
}

/** Runs `work` with a server that reports the present state as the newest, and sends junk or nothing otherwise. */
async function withLyingSource(world: World, work: (url: string) => Promise<void>): Promise<void> {
  const response = await fetch(`${world.honest[0]}/.smalti/v1/refounding`);
  const stale = Buffer.from(await response.arrayBuffer());
  let requests = 0;
  const server = createServer(({ method, url }, reply) => {
    if (method === "GET" && url === "/.smalti/v1/refounding") reply.end(stale);
    else if (requests++ % 2 === 0) reply.end(stale.subarray(0, 100));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    await work(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  } finally {
    server.closeAllConnections();
    server.close();
  }
}

async function kill(world: World, names: readonly string[]): Promise<void> {
  world.typed.push(`kill ${names.join(" ")}`);
  for (const name of names) await world.host(name).kill();
}

async function start(world: World, names: readonly string[]): Promise<void> {
  for (const name of names) {
    world.typed.push(`smalti start --home ./${name}`);
    await world.host(name).start();
  }
}

async function destroy(world: World, names: readonly string[]): Promise<void> {
  await kill(world, names);
  world.typed.push(`rm -r ${names.join(" ")}`);
  for (const name of names) await rm(world.host(name).home, { recursive: true, force: true });
}

async function reports(world: World, name: string, text: string): Promise<boolean> {
  const response = await fetch(`${world.host(name).url}/.smalti/status.json?health=known`);
  return (await response.text()).includes(text);
}

interface Plan {
  readonly kept: readonly string[];
  readonly from: readonly string[];
  readonly flags?: readonly string[];
  /** Runs when the new hosts exist. Default: starts them. */
  readonly prepare?: (names: readonly string[]) => Promise<void>;
}

/** Refounds with as many new hosts as make four writers. Returns their names. */
async function refoundWith(world: World, random: Prng, plan: Plan): Promise<readonly string[]> {
  const { kept, from, flags = [], prepare = (names) => start(world, names) } = plan;
  const names = Array.from({ length: 4 - kept.length }, () => `n${random.next()}`);
  const requests: string[] = [];
  for (const name of names) requests.push(await world.joiner(name));
  await prepare(names);
  const out = ["--out", join(world.directory, `${random.next()}.refounding`)];
  const keep = kept.length === 0 ? [] : ["--keep", ...kept];
  await world.run(
    ["epoch", "refound", ...requests, ...world.signing(), ...keep, ...out, ...flags],
    ["--genesis", world.net.genesisFile, "--from", ...from],
  );
  return names;
}

/** The flags of an administrator whose machine has seen no other refounding. */
const ownState = (world: World, random: Prng): readonly string[] => [
  "--state",
  join(world.directory, `state-${random.next()}`),
];

/** Waits until the refounded committee does everything again. */
async function resumed(world: World, writers: readonly string[]): Promise<void> {
  const { model } = world;
  Object.assign(model, { writers, holdsKey: false, epoch: model.epoch + 1 });
  // What only the lost ones had is gone.
  for (const name of model.registers.keys()) model.unsure.add(name);
  await inEpoch(world);
}

async function awaitRegisters(world: World): Promise<void> {
  const canWrite = (): Promise<boolean> =>
    world.type("ref", "set", "refounded", "yes", "--key", world.net.publisherKey).then(
      () => true,
      () => false,
    );
  // New writers wait for registers of the lost ones as long as some arrive, and 30 s longer.
  await until(canWrite, 120_000, "registers can be written again");
  // The last of them may need as long.
  await sleep(35_000);
}

async function replace(world: World, old: string, random: Prng): Promise<void> {
  const name = await joined(world, `n${random.next()}`, (file) => ["replace", old, file]);
  world.model.writers = world.model.writers.map((one) => (one === old ? name : one));
  await endEpoch(world);
}

/**
 * Two writers are gone. The others and two new machines continue, perhaps after two that never start. One source lies,
 * and the lost writers may come back for a while.
 */
async function refound(world: World, random: Prng, failsFirst = false): Promise<void> {
  const { model } = world;
  // An embargo survives only if both remaining writers have a share.
  if (model.mayLackShares === true && model.embargoes.size > 0) {
    await endEpoch(world);
    await assertEpochsClosed(world);
  }
  model.mayLackShares = false;
  const liar = model.writers.findIndex((name) => model.liars.has(name));
  const first = liar >= 0 ? liar : random.below(4);
  const second = (first + 1 + random.below(3)) % 4;
  const lost = model.writers.filter((_, i) => i === first || i === second);
  const kept = model.writers.filter((name) => !lost.includes(name));
  const oldKeys = new Set((await keysOf(world)).values());
  await withLyingSource(world, async (lying) => {
    await settle(world);
    await kill(world, lost);
    const plan = { kept, from: [lying, ...world.servers] };
    if (failsFirst) {
      await refoundWith(world, random, { ...plan, prepare: async () => undefined });
      model.epoch++;
    }
    await resumed(world, [...kept, ...(await refoundWith(world, random, plan))]);
  });
  for (const key of (await keysOf(world)).values()) assert.ok(!oldKeys.has(key), "keys are fresh");
  if (random.below(2) === 0) await endEpoch(world);
  const returning = random.below(2) === 0 ? lost : [];
  await start(world, returning);
  await awaitRegisters(world);
  await destroy(world, lost);
}

/** Two documents give one epoch number to two committees, which share a writer and run side by side. */
async function refoundTwice(world: World, random: Prng): Promise<void> {
  await settle(world);
  const [ours = "", theirs = "", ...lost] = random.shuffled([...world.model.writers]);
  const kept = [ours, theirs];
  await destroy(world, lost);
  const others = world.honestHosts.map(({ name }) => name).filter((name) => name !== theirs);
  await kill(world, others);
  const flags = ownState(world, random);
  const rivals = [
    theirs,
    ...(await refoundWith(world, random, { kept, from: world.servers, flags })),
  ];
  const publish = async (): Promise<unknown> =>
    world.run(
      ["publish", await world.tree(new Map([["f", `${random.next()}`]])), "rival", ...flags],
      [
        "--key",
        world.net.publisherKey,
        "--genesis",
        world.net.genesisFile,
        "--from",
        ...rivals.map((name) => world.host(name).url),
      ],
    );
  await publish();
  await kill(world, rivals);
  await start(world, others);
  const anew = await refoundWith(world, random, { kept, from: world.servers });
  await start(world, rivals);
  await publish();
  await sleep(20_000);
  await destroy(world, rivals);
  await resumed(world, [...kept, ...anew]);
  await assert.rejects(world.type("cat", "rival/f"), /NOT_FOUND/);
  await replace(world, theirs, random);
  await awaitRegisters(world);
}

/** The administrators refound from one writer while the others are down. Both sides stop, and the operators keep the old one. */
async function refoundAlive(world: World, random: Prng): Promise<void> {
  await settle(world);
  const [alone = "", ...others] = random.shuffled([...world.model.writers]);
  const rest = world.honestHosts.map(({ name }) => name).filter((name) => name !== alone);
  await kill(world, rest);
  const flags = ownState(world, random);
  const mistaken = [
    alone,
    ...(await refoundWith(world, random, { kept: [alone], from: world.servers, flags })),
  ];
  await kill(world, mistaken);
  await start(world, rest);
  await settle(world);
  await start(world, mistaken);
  for (const name of [...others, ...mistaken])
    await until(
      () => reports(world, name, "decision-needed"),
      60_000,
      `${name} has stopped ordering`,
    );
  await destroy(world, mistaken);
  for (const name of others) await operate(world, name, "epoch", "resume");
  await replace(world, alone, random);
}

/** One member of a group signs a split, and the other is lost before it does. New writers continue from the signer. */
async function refoundAfterSplit(world: World, random: Prng): Promise<void> {
  const { cutOff } = world.ground;
  if (cutOff === undefined) return;
  await settle(world);
  const [proposer = "", signer = "", ...lost] = world.model.writers;
  await destroy(world, lost);
  const plan = await propose(world, proposer);
  await sleep(1000);
  const reconnect = cutOff([proposer]);
  await operate(world, signer, "split", "join", plan);
  await destroy(world, [proposer]);
  reconnect();
  assert.ok(await reports(world, signer, "joined a group that splits off"), "it has signed");
  const anew = await refoundWith(world, random, { kept: [], from: world.servers });
  await resumed(world, anew);
  await awaitRegisters(world);
  await destroy(world, [signer]);
}

/** What administrators do when the committee is lost, or seems so. */
export const refoundings = {
  "lose two writers, and refound the network": {
    weight: 2,
    isSteady: true,
    when: mayRefound,
    run: refound,
  },
  "lose two writers, and refound at the second attempt": {
    weight: 1,
    isSteady: true,
    when: mayRefound,
    run: (world, random) => refound(world, random, true),
  },
  "refound with two rival documents": {
    weight: 1,
    isSteady: true,
    when: hasNoSecrets,
    run: refoundTwice,
  },
  "refound while the committee lives": {
    weight: 1,
    isSteady: true,
    when: hasNoSecrets,
    run: refoundAlive,
  },
  "a split fails, and the network is refounded": {
    weight: 1,
    isSteady: true,
    when: hasNoSecrets,
    run: refoundAfterSplit,
  },
} as const satisfies Record<string, Operation>;
