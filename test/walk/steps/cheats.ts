import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { defined, type Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { isCalmButForShares, isShareLie, type Model } from "../model.ts";
import type { Observer } from "../observer.ts";
import type { Operation } from "../operation.ts";
import { assertSecrecy } from "../secrecy.ts";
import { areSharesConfirmed, leftovers } from "../settled.ts";
import type { World } from "../world.ts";
import { sleepDays, start, stop } from "./accidents.ts";
import { endEpoch, joined } from "./members.ts";
import type { ShareLiar } from "./share-liar.ts";
import { cheat, falseProof, reuseEphemeralKeys, silence } from "./share-lies.ts";
import { revokeKey, signFile } from "./threshold-keys.ts";

/** Attacks on shares that need several things to happen in the right order. */

interface Attack {
  readonly world: World;
  readonly observer: Observer;
  readonly liar: ShareLiar;
  readonly random: Prng;
}

const canAttack = (model: Model): boolean =>
  isShareLie(model.lie) &&
  isCalmButForShares(model) &&
  model.threshold === 1 &&
  model.planned === undefined &&
  model.writers.some((name) => model.liars.has(name));

/** Runs an attack unless the liar is exposed already. Its earlier lies get time to take effect first. */
function attack(run: (attack: Attack) => Promise<void>): Operation["run"] {
  return async (world, random) => {
    const { observer } = world;
    const liar = observer?.liar;
    if (observer === undefined || liar === undefined) return;
    const { strategy } = liar;
    liar.strategy = {};
    await sleep(3000);
    if (!observer.isLiarExposed) await run({ world, observer, liar, random });
    liar.strategy = strategy;
    observer.delayMs = 0;
  };
}

const exposed = (observer: Observer): Promise<void> =>
  until(() => observer.isLiarExposed, 30_000, "evidence against the liar is ordered");

async function reuseKeys({ world, observer, liar }: Attack): Promise<void> {
  world.typed.push(`# ${liar.host.name} deals with the ephemeral keys of other ciphertexts`);
  liar.strategy = { key: reuseEphemeralKeys };
  observer.delayMs = 1000;
  const isV1 = world.model.protocol === 1;
  const create = ["key", "create", "bait", ...(isV1 ? [] : ["--allow-absent"])];
  const created = world.type(...create, ...world.signing());
  created.catch(() => undefined);
  await sleep(4000);
  await assertSecrecy(world);
  liar.strategy = {};
  observer.delayMs = 0;
  // In version 1 the cheated writers stay silent, and the generation begins again in the next epoch.
  await (isV1 ? endEpoch(world) : exposed(observer));
  await created;
  await revokeKey(world, "bait");
}

async function lieAfterLeaving({ world, observer, liar, random }: Attack): Promise<void> {
  const { model } = world;
  const old = liar.host.name;
  const name = await joined(world, `n${random.next()}`, (file) => ["replace", old, file]);
  model.writers = model.writers.map((writer) => (writer === old ? name : writer));
  world.typed.push(`# ${old} sends false shares by HTTP`);
  liar.strategy = { embargo: falseProof };
  observer.delayMs = 1000;
  await endEpoch(world);
  await sleep(3000);
  if (model.lie === "scripted shares") await exposed(observer);
}

/** The victim is slow, not faulty: nothing needs it until it is back, because the liar cooperates until then. */
async function cheatAbsentWriter({ world, observer, liar, random }: Attack): Promise<void> {
  const { model } = world;
  await until(() => areSharesConfirmed(world), 600_000, "all writers have confirmed their shares");
  const honest = model.writers.filter((name) => !model.liars.has(name));
  const victim = defined(honest.splice(random.below(honest.length), 1)[0], "an honest writer");
  const { members } = (await world.newestNetwork()).configuration;
  world.typed.push(`kill ${victim}  # ${liar.host.name} deals it a wrong share`);
  await stop(world, victim);
  liar.strategy = { key: cheat(1 + members.findIndex(({ name }) => name === victim)) };
  await endEpoch(world);
  const network = await world.newestNetwork();
  const hasOnlyShare = async (name: string): Promise<boolean> => {
    const { blockKeys, shares } = await leftovers(world.host(name), network);
    return blockKeys === 0 && shares > 0;
  };
  for (const name of honest)
    await until(() => hasOnlyShare(name), 60_000, `${name} has saved its share, and no old key`);
  await sleepDays(world, 1 / 8);
  assert.ok(!observer.isLiarExposed, "only the victim can notice the wrong share");
  liar.strategy = silence;
  await start(world, victim);
  await exposed(observer);
  await signFile(world);
}

export const cheats = {
  "the liar deals with the ephemeral keys of other secrets": {
    weight: 1,
    isSteady: true,
    when: canAttack,
    run: attack(reuseKeys),
  },
  "the liar is replaced, and sends false shares": {
    weight: 1,
    isSteady: true,
    when: (model) => canAttack(model) && model.embargoes.size > model.stuck.size,
    run: attack(lieAfterLeaving),
  },
  "the liar cheats a writer that is down for hours": {
    weight: 1,
    isSteady: true,
    when: (model) =>
      canAttack(model) && model.protocol >= 2 && model.holdsKey && model.embargoes.size === 0,
    run: attack(cheatAbsentWriter),
  },
} as const satisfies Record<string, Operation>;
