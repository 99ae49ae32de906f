import assert from "node:assert/strict";
import { mkdir, readFile, rm, stat, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { compareCopy } from "../files.ts";
import { completeTrees } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { addFiles, replaceTree } from "../publishing.ts";
import type { World } from "../world.ts";
import { download } from "./copies.ts";

/** Keeps a web root current, although the export is killed, and its files are damaged or replaced by links. */
async function exportWebRoot(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const tree = pool.tree("export", completeTrees(model));
  const root = join(world.directory, `www-${tree}`);
  const [copy, own] = [join(root, tree), join(root, "own")];
  await mkdir(copy, { recursive: true });
  await writeFile(own, "the operator's");
  for (const publish of [addFiles, replaceTree]) {
    const names = ["InRelease", `f${random.below(3)}`, `f${random.below(3)}`];
    const files = new Map(names.map((name) => [name, pool.text(tree, "small")]));
    await publish(world, { tree, files });
    const command = ["export", root, "--tree", tree, "--keep-deleted", "0", "--max-delete", "100%"];
    if (random.below(2) === 0) await world.breakOff(random.below(60), ...command);
    const victim = join(copy, `f${random.below(4)}`);
    if (random.below(2) === 0) await writeFile(victim, "damaged");
    else await rm(victim, { force: true }).then(() => symlink("../own", victim));
    await download(world, ...command);
    await compareCopy(world, tree, copy);
    const inodes = await Promise.all(names.map(async (name) => (await stat(join(copy, name))).ino));
    assert.equal(new Set(inodes).size, new Set(files.values()).size);
    assert.equal(await readFile(own, "utf8"), "the operator's");
  }
}

/** Trees as plain files for a web server. */
export const webRoots = {
  "a web root is exported": {
    weight: 3,
    when: (model) => completeTrees(model).length > 0,
    run: exportWebRoot,
  },
} as const satisfies Record<string, Operation>;
