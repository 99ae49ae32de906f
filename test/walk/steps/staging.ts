import assert from "node:assert/strict";
import {
  EpochTrust,
  type PlannedChange,
  publishStream,
  scanDirectory,
} from "../../../src/app/client/trees/index.ts";
import type { Prng } from "../../../src/core/base/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import type { World } from "../world.ts";

const tree = "staged";

/** Publishes files with one change in each part. `between` runs after the second change was taken. */
async function publishInParts(
  world: World,
  files: ReadonlyMap<string, string>,
  between: () => Promise<void>,
): Promise<void> {
  const scanned = await scanDirectory(await world.tree(files));
  async function* changes(): AsyncGenerator<PlannedChange> {
    for (const [i, [path, local]] of [...scanned].entries()) {
      yield { path, leaf: local.leaf, expect: "anything", local };
      if (i === 1) await between();
    }
  }
  world.typed.push(`# ${[...files.keys()].join(", ")} go to the tree ${tree} in parts`);
  await publishStream({
    trust: new EpochTrust(world.net.trust),
    writers: world.writers,
    signer: (await loadKeyFile(world.net.publisherKey, "publisher")).signer,
    tree,
    baseHeight: 0,
    changes: changes(),
    partBytes: 1,
  });
}

/** An update goes in parts, at times after an attempt that was abandoned, while another one changes the same tree. */
export async function stageUpdate(world: World, random: Prng): Promise<void> {
  const drawn = (names: string) => new Map([...names].map((name) => [name, `${random.next()}`]));
  const add = (files: ReadonlyMap<string, string>): void => {
    world.model.files.set(tree, new Map([...(world.model.files.get(tree) ?? []), ...files]));
  };
  const abandon = (): Promise<void> => Promise.reject(new Error("abandoned"));
  if (random.below(3) === 0)
    await assert.rejects(publishInParts(world, drawn("axy"), abandon), /abandoned/);
  const [files, other] = [drawn("abc"), drawn("d")];
  await publishInParts(world, files, async () => {
    await world.type("publish", await world.tree(other), tree, "--key", world.net.publisherKey);
    add(other);
    const listed = await world.type("cat", `${tree}/a`).catch(() => undefined);
    assert.equal(listed, world.model.files.get(tree)?.get("a"), "no part is visible yet");
  });
  add(files);
}
