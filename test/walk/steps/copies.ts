import assert from "node:assert/strict";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import type { World } from "../world.ts";

/** Publishes listed paths only, and brings a trusted copy forward, at times after an interrupted attempt. */
export async function followChanges(world: World, random: Prng): Promise<void> {
  const copy = join(world.directory, "copy");
  const list = join(world.directory, "list");
  for (let version = 0; version < 2; version++) {
    const [written, deleted] = [`f${random.below(4)}`, `f${random.below(4)}`];
    const text = `${random.below(3)}`;
    const directory = await world.tree(
      new Map([
        [written, text],
        ["unlisted", text],
      ]),
    );
    await writeFile(list, `${written}\n${deleted}\n`);
    await world.type(
      "publish",
      directory,
      "listed",
      "--files-from",
      list,
      "--delete",
      "--key",
      world.net.publisherKey,
    );
    const files = new Map(world.model.files.get("listed"));
    files.delete(deleted);
    world.model.files.set("listed", files.set(written, text));

    const get = ["get", "listed", copy, "--trust-copy", "--delete"];
    if (random.below(2) === 0) await world.breakOff(random.below(60), ...get);
    await world.type(...get);
    const names = (await readdir(copy)).filter((name) => !name.startsWith("."));
    const found = names.map(
      async (name) => [name, await readFile(join(copy, name), "utf8")] as const,
    );
    assert.deepEqual(new Map(await Promise.all(found)), files);
  }
}
