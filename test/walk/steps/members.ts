import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { EpochReport } from "../../../src/app/shared/api/index.ts";
import { limits, type Prng, protocolVersions } from "../../../src/core/base/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { until } from "../../support/until.ts";
import { anyWriter, isCalm, mayLie } from "../model.ts";
import type { Operation } from "../operation.ts";
import { publishFile } from "../publishing.ts";
import { statusOf, type World } from "../world.ts";
import { copyKeysOf } from "./former-writer.ts";

/** Waits until all honest writers that are up have reached the epoch of the model. */
export async function inEpoch({ model, honest }: World): Promise<void> {
  const isThere = async (url: string): Promise<boolean> => {
    const status = await statusOf(url);
    // One that dies meanwhile need not get there.
    return status === undefined || status.epoch === model.epoch;
  };
  const areThere = async (): Promise<boolean> =>
    (await Promise.all(honest.map(isThere))).every(Boolean);
  const what = `all writers are in epoch ${model.epoch}`;
  await until(areThere, limits.epochEndingMs + 30_000, what);
}

/** An epoch with a length ends by itself once it can do without a convicted writer. */
async function endsByItself({ model, honest }: World): Promise<boolean> {
  const said = await fetch(`${honest[0]}/.smalti/epoch.json`);
  const { isEnding, configuration } = (await said.json()) as EpochReport;
  return isEnding || configuration.epoch > model.epoch;
}

/** Waits for the next epoch, which has what was planned. */
export async function entered(world: World): Promise<void> {
  const { model } = world;
  Object.assign(model, model.planned ?? {}, { epoch: model.epoch + 1, planned: undefined });
  await inEpoch(world);
}

export async function endEpoch(world: World): Promise<void> {
  const before = await keysOf(world);
  await world.type("epoch", "end", ...world.signing());
  await entered(world);
  const kept = [...(await keysOf(world))].filter(([name, key]) => before.get(name) === key);
  assert.ok(kept.length <= 1, "a writer that is up gets new keys");
}

/** Writers and their signing keys, as a client finds them. */
export async function keysOf(world: World): Promise<ReadonlyMap<string, string>> {
  const { writers } = await world.newestNetwork();
  return new Map(writers.map(({ name, blockKey }) => [name, blockKey]));
}

/** Has a new host become a writer with the next epoch, by this change. Returns its name once it is ready. */
export async function joined(
  world: World,
  name: string,
  change: (request: string) => readonly string[],
): Promise<string> {
  const file = await world.joiner(name);
  world.typed.push(`smalti start --home ./${name}`);
  await world.host(name).start();
  await world.type("member", ...change(file), ...world.signing());
  const isReady = async (): Promise<boolean> => {
    const { joining } = JSON.parse(await world.type("member", "plan", "-o", "json")) as {
      joining: readonly { readonly name: string; readonly isReady: boolean }[];
    };
    const isPlanned = joining.some((one) => one.name === name && one.isReady);
    return isPlanned || endsByItself(world);
  };
  // Only a liar may still have collected content or old batches, so it gets the long timeouts once.
  const readyMs = world.model.mayCollect && world.model.liars.size > 0 ? 270_000 : 30_000;
  await until(isReady, readyMs, `${name} is ready to become a writer`);
  return name;
}

/** Plans to add a writer, and to remove one, which is possible only with the addition. Returns the ids of both. */
async function planBoth(
  world: World,
  random: Prng,
): Promise<Record<"addition" | "removal", string>> {
  const plan = async (...change: readonly string[]): Promise<string> => {
    const said = await world.type("member", ...change, "-o", "json", ...world.signing());
    return (JSON.parse(said) as { id: string }).id;
  };
  const addition = await plan("add", await world.joiner(`p${random.next()}`));
  return { addition, removal: await plan("remove", world.model.writers[3] ?? "") };
}

const withdraw = (world: World, id: string): Promise<string> =>
  world.type("member", "withdraw", id.slice(0, 16), ...world.signing());

/** Tries to withdraw a change. Returns false if that is refused because others rely on it. */
function isWithdrawn(world: World, id: string): Promise<boolean> {
  return withdraw(world, id).then(
    () => true,
    (error: unknown) => {
      assert.match(String(error), /BAD_CHANGE|rely on this one/);
      return false;
    },
  );
}

/** What administrators do. */
export const members = {
  "other administrators": {
    weight: 4,
    when: ({ planned }) => planned === undefined,
    run: async (world, random) => {
      const { administrators } = world.model;
      const { file } = await world.newKey("administrator");
      const next = [...administrators.slice(-2), file];
      const threshold = 1 + random.below(next.length);
      const signers = await Promise.all(next.map((one) => loadKeyFile(one, "administrator")));
      const keys = signers.map(({ signer }) => signer.publicKey);
      const to = ["--administrator", ...keys, "--threshold", `${threshold}`];
      await world.type("epoch", "administrators", ...world.signing(next), ...to);
      world.model.planned = { administrators: next, threshold };
    },
  },
  "plan a new writer, and change the mind": {
    weight: 3,
    when: mayLie,
    run: async (world, random) => {
      const { addition, removal } = await planBoth(world, random);
      if (random.below(2) === 1 || !(await isWithdrawn(world, addition))) {
        await withdraw(world, removal);
        await withdraw(world, addition);
        return;
      }
      // The epoch must end, whatever is left of the plan. Until the flag day, a writer that did not know of the removal yet
      // may have taken the withdrawal. Then the others say what to do.
      const isEnded = await endEpoch(world).then(
        () => true,
        (error: unknown) => {
          assert.match(String(error), /a planned change keeps the epoch from ending/);
          return false;
        },
      );
      await withdraw(world, removal);
      if (!isEnded) await endEpoch(world);
    },
  },
  "withdraw a change on which another one relies, as all writers know": {
    weight: 2,
    isSteady: true,
    when: (model) => mayLie(model) && isCalm(model),
    run: async (world, random) => {
      const { addition, removal } = await planBoth(world, random);
      await sleep(2000);
      const isGone = await isWithdrawn(world, addition);
      if (isGone) await endEpoch(world);
      await withdraw(world, removal);
      if (!isGone) await withdraw(world, addition);
    },
  },
  "replace a writer": {
    weight: 4,
    isSteady: true,
    when: (model) => model.stopped.size === 0 && model.epoch < 8,
    run: async (world, random) => {
      const { model } = world;
      const name = `n${random.next()}`;
      const liar = model.writers.find((one) => model.liars.has(one));
      const other = anyWriter(model, random);
      const old = liar === undefined || random.below(2) === 0 ? other : liar;
      await joined(world, name, (file) => ["replace", old, file]);
      // With another liar, more than f writers of that epoch would be faulty.
      if (model.liars.size === 0 || old === liar) model.former ??= await copyKeysOf(world, old);
      model.writers = model.writers.map((one) => (one === old ? name : one));
      if (await endsByItself(world)) await entered(world);
      else await endEpoch(world);
    },
  },
  "a fourth writer joins": {
    weight: 4,
    isSteady: true,
    when: (model) => !mayLie(model) && model.stopped.size === 0,
    run: async (world, random) => {
      const { model } = world;
      const name = await joined(world, `n${random.next()}`, (file) => ["add", file]);
      model.writers = [...model.writers, name];
      if (await endsByItself(world)) await entered(world);
      else await endEpoch(world);
    },
  },
  "another algorithm": {
    weight: 2,
    when: mayLie,
    run: async (world, random) => {
      const name = ["dag", "pbft", "collector"][random.below(3)] ?? "dag";
      const faults = ["--writers", "4", "--faults", "1"];
      await world.type("epoch", "rule", ...faults, "--consensus", name, ...world.signing());
      await endEpoch(world);
    },
  },
  "an administrator acts alone": {
    weight: 2,
    when: ({ threshold }) => threshold > 1,
    run: async (world) => {
      const { administrators } = world.model;
      await world.type("epoch", "length", "2m", "--sign-with", administrators[0] ?? "");
    },
  },
  "upgrade the protocol": {
    weight: 6,
    isSteady: true,
    when: ({ protocol }) => protocol < protocolVersions.newest,
    run: async (world) => {
      const { model } = world;
      const force = isCalm(model) ? [] : ["--force"];
      await world.type("epoch", "upgrade", ...force, ...world.signing());
      await endEpoch(world);
      model.protocol = protocolVersions.newest;
      for (const status of await Promise.all(world.honest.map(statusOf)))
        assert.equal(status?.protocol?.version, model.protocol);
    },
  },
  "all clocks jump ahead, and administrators reset the time": {
    weight: 2,
    when: (model) => isCalm(model) && model.protocol >= 6 && model.embargoes.size === 0,
    run: async (world, random) => {
      const { ground, model, typed } = world;
      if (ground.setClock === undefined) return;
      const tree = world.pool.tree("publish");
      const publish = () => publishFile(world, { tree, text: world.pool.text(tree) });
      // Writers follow the first jump, and ignore the second.
      const aheadMs = random.below(2) === 0 ? 200_000 : 365 * 86_400_000;
      typed.push(`# the clocks of all writers are ${aheadMs} ms ahead for a moment`);
      for (const name of model.writers) ground.setClock(name, aheadMs);
      model.hadWrongClock = true;
      await sleep(20_000);
      if (aheadMs < limits.clockAheadMs) await publish();
      else await sleep(120_000);
      for (const name of model.writers) ground.setClock(name, 0);
      await world.type("epoch", "reset-time", new Date().toISOString(), ...world.signing());
      await entered(world);
      await publish();
      const { heights } = JSON.parse(await world.type("log", "-n", "1", "-o", "json"));
      assert.ok(heights[0].tsMs < Date.now() + 5000, "the network's time is back");
    },
  },
  "end the epoch": { weight: 6, run: endEpoch },
} as const satisfies Record<string, Operation>;
