import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { type Prng, toHex } from "../../../src/core/base/index.ts";
import { until } from "../../support/until.ts";
import type { Operation } from "../operation.ts";
import { assertSigned, signifyBytes } from "../signify.ts";
import { anyWriter, isCalm, isCalmButForShares, type World } from "../world.ts";
import { sleepDays, start, stop } from "./accidents.ts";
import { appears } from "./embargoes.ts";
import { keepSignature } from "./kept-signatures.ts";
import { createKey, ensureSecondKey } from "./second-key.ts";

/** Has the writers make a key. One of them dies meanwhile and returns, or lies. */
async function makeKey(world: World, random: Prng): Promise<void> {
  const { model } = world;
  if (isCalm(model)) {
    const name = anyWriter(model, random);
    const made = world.type("key", "create", "joint", ...world.signing());
    await sleep(random.below(800));
    await stop(world, name);
    await start(world, name);
    await made;
  } else if (!(await createKey(world, "joint"))) return;
  model.hasKey = true;
  model.holdsKey = true;
  // After a refounding nobody has the key any more.
  const how = ["--as", "signify", "--patience", "10s"];
  await world.type("key", "sign", "joint", "signed/f", ...how, ...world.signing());
  await signFile(world, random);
}

export async function signFile(world: World, random: Prng): Promise<void> {
  const { model } = world;
  const text = `${random.next()}\n`;
  const files = new Map([["f", text]]);
  const publish = ["publish", await world.tree(files), "signed", "--delete"];
  await world.type(...publish, "--key", world.net.publisherKey);
  const signature = await world.type("cat", "signed/f.sig");
  if (model.holdsKey) await assertSigned(world, text, signature);
  files.set("f.sig", signature);
  model.files.set("signed", files);
}

/** Takes the rights of a key, so that the writers forget it. */
export async function revokeKey(world: World, name: string): Promise<void> {
  const shown = await world.type("key", "show", name, "--as", "signify");
  const key = ["--key", world.model.administrators[0] ?? ""];
  await world.type("publisher", "revoke", toHex(signifyBytes(shown)), ...key);
}

export const jointKeys = {
  "the writers make a key": {
    weight: 4,
    isSteady: true,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && !model.hasKey,
    run: makeKey,
  },
  "the key is revoked": {
    weight: 1,
    when: ({ hasKey, threshold }) => hasKey && threshold === 1,
    run: async (world) => {
      const { model } = world;
      await revokeKey(world, "joint");
      if (model.hasSecondKey) await revokeKey(world, "second");
      model.hasKey = false;
      model.hasSecondKey = false;
      model.holdsKey = false;
      for (const release of model.embargoes.values()) release.rule = undefined;
      for (const id of [...model.stuck]) await appears(world, id);
    },
  },
  "a day passes, and a Release file is signed again": {
    weight: 2,
    isSteady: true,
    when: (model) =>
      isCalm(model) && model.threshold === 1 && model.holdsKey && model.embargoes.size === 0,
    run: async (world, random) => {
      const { model } = world;
      await ensureSecondKey(world);
      await world.type("key", "sign", "second", "dated/Release", "--days", "7", ...world.signing());
      const files = new Map([["Release", `Origin: ${random.next()}\n`]]);
      const publish = ["publish", await world.tree(files), "dated", "--delete"];
      await world.type(...publish, "--key", world.net.publisherKey);
      const untilOf = async (): Promise<string | undefined> =>
        /^Valid-Until: .*$/m.exec(await world.type("cat", "dated/InRelease"))?.[0];
      const before = await untilOf();
      assert.ok(before !== undefined, "the signature says how long it counts");
      await sleepDays(world, 1);
      const isNew = async (): Promise<boolean> => (await untilOf()) !== before;
      await until(isNew, 60_000, "there is a new signature");
      const signed = await world.type("cat", "dated/InRelease");
      assert.ok(signed.includes(files.get("Release") ?? ""));
      files.set("InRelease", files.get("Release") ?? "");
      model.files.set("dated", files);
    },
  },
  "the writers add their signature to a publisher's": {
    weight: 3,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && model.holdsKey,
    run: keepSignature,
  },
  "the writers sign a file": {
    weight: 4,
    when: (model) => isCalmButForShares(model) && model.threshold === 1 && model.hasKey,
    run: signFile,
  },
} as const satisfies Record<string, Operation>;
