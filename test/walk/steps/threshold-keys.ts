import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Prng } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import { expectSignature, publicKeyOf } from "../minisign.ts";
import { anyWriter, isCalm, isCalmButForShares, trees } from "../model.ts";
import type { Operation } from "../operation.ts";
import { addFiles, recordFiles } from "../publishing.ts";
import type { World } from "../world.ts";
import { sleepDays, start, stop } from "./accidents.ts";
import { settleRelease } from "./embargoes.ts";
import { keepSignature } from "./kept-signatures.ts";

/** Has the writers make a key. One of them dies meanwhile and returns, or lies. */
async function makeKey(world: World, random: Prng): Promise<void> {
  const { model, observer } = world;
  if (isCalm(model)) {
    const name = anyWriter(model, random);
    const made = world.type("key", "create", "joint", ...world.signing());
    await sleep(random.below(800));
    await stop(world, name);
    await start(world, name);
    await made;
  } else if (model.protocol >= 2) {
    await world.type("key", "create", "joint", "--allow-absent", ...world.signing());
  } else {
    // Version 1 waits ten minutes for a writer that lies or was convicted.
    if (observer?.liar === undefined || observer.isLiarConvicted) return;
    observer.liar.tellTruth();
    await world.type("key", "create", "joint", ...world.signing());
  }
  model.hasKey = true;
  model.holdsKey = true;
  await signFile(world);
}

/** Publishes a file under a signing rule. Returns its tree. */
export async function signFile(world: World): Promise<string> {
  const { model, pool } = world;
  const tree = pool.tree("signing", model.holdsKey ? trees : [...model.signedTrees]);
  if (!model.signedTrees.has(tree)) {
    // After a refounding nobody has the key any more.
    const how = ["--as", "minisign", "--timeout", "10s"];
    await world.type("key", "sign", "joint", `${tree}/*.rel`, ...how, ...world.signing());
    model.signedTrees.add(tree);
  }
  const file = { tree, path: "f.rel" };
  const text = pool.text(tree, undefined, model.files.get(tree)?.get(file.path));
  model.signed.delete(`${tree}/${file.path}`);
  await addFiles(world, { tree, files: new Map([[file.path, text]]) });
  if (model.holdsKey) await expectSignature(world, { ...file, text });
  return tree;
}

/** Takes the rights of a key, so that the writers forget it. */
export async function revokeKey(world: World, name: string): Promise<void> {
  const key = ["--key", world.model.administrators[0] ?? ""];
  await world.type("publisher", "revoke", await publicKeyOf(world, name), ...key);
}

/** A `Release` file gets a signature with an end, and a new one a day later. */
async function signAgain(world: World, random: Prng): Promise<void> {
  const tree = world.pool.tree("signing");
  const rule = [`${tree}/dated/Release`, "--days", "7"];
  await world.type("key", "sign", "joint", ...rule, ...world.signing());
  const text = `Origin: ${random.next()}\n`;
  await addFiles(world, { tree, files: new Map([["dated/Release", text]]) });
  recordFiles(world, tree, new Map([["dated/InRelease", text]]));
  const untilOf = async (): Promise<string | undefined> =>
    /^Valid-Until: .*$/m.exec(await world.type("cat", `${tree}/dated/InRelease`))?.[0];
  const before = await untilOf();
  assert.ok(before !== undefined, "the signature says how long it counts");
  await sleepDays(world, 1);
  await until(async () => (await untilOf()) !== before, 60_000, "there is a new signature");
}

export const jointKeys = {
  "the writers make a key": {
    weight: 4,
    isSteady: true,
    isOpening: true,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && !model.hasKey,
    run: makeKey,
  },
  "the key is revoked": {
    weight: 1,
    when: ({ hasKey, threshold }) => hasKey && threshold === 1,
    run: async (world) => {
      const { model } = world;
      await revokeKey(world, "joint");
      model.hasKey = false;
      model.holdsKey = false;
      model.signedTrees.clear();
      model.signed.clear();
      for (const release of model.embargoes.values()) release.rule = undefined;
      for (const id of [...model.stuck]) await settleRelease(world, id);
    },
  },
  "a day passes, and a Release file is signed again": {
    weight: 2,
    isSteady: true,
    when: (model) =>
      isCalm(model) && model.threshold === 1 && model.holdsKey && model.embargoes.size === 0,
    run: signAgain,
  },
  "the writers add their signature to a publisher's": {
    weight: 3,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && model.holdsKey,
    run: keepSignature,
  },
  "the writers sign a file": {
    weight: 4,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && model.hasKey,
    run: async (world) => void (await signFile(world)),
  },
} as const satisfies Record<string, Operation>;
