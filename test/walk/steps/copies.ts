import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Prng } from "../../../src/core/base/index.ts";
import { compareCopy } from "../files.ts";
import { completeTrees } from "../notices.ts";
import type { Operation } from "../operation.ts";
import { recordFiles, replacing } from "../publishing.ts";
import type { World } from "../world.ts";

/** Runs a command that downloads a tree. It may report files that are taken down. */
export async function download(world: World, ...args: readonly string[]): Promise<void> {
  await world.type(...args).catch((error: unknown) => {
    if (world.model.notices.length === 0) throw error;
    assert.match(String(error), /: exit 10: /);
  });
}

/** Publishes listed paths only, and brings a trusted copy forward, at times after an interrupted attempt. */
async function followChanges(world: World, random: Prng): Promise<void> {
  const { model, pool } = world;
  const tree = pool.tree("get", completeTrees(model));
  const [copy, list] = [join(world.directory, `copy-${tree}`), join(world.directory, "list")];
  for (let version = 0; version < 2; version++) {
    const [written, deleted] = [`f${random.below(4)}`, `f${random.below(4)}`];
    const files = new Map([[written, pool.text(tree)]]);
    const directory = await world.tree(new Map(files).set("unlisted", ""));
    await writeFile(list, `${written}\n${deleted}\n`);
    await world.type(
      "publish",
      directory,
      tree,
      "--files-from",
      list,
      "--delete",
      ...pool.key(tree),
    );
    model.files.get(tree)?.delete(deleted);
    recordFiles(world, tree, files);
    const get = ["get", tree, copy, "--trust-copy", ...replacing];
    if (random.below(2) === 0) await world.breakOff(random.below(60), ...get);
    // The second version comes by two runs at once.
    const runs = await Promise.allSettled(
      Array.from({ length: 1 + version }, () => download(world, ...get)),
    );
    for (const run of runs)
      if (run.status === "rejected") assert.match(String(run.reason), /DESTINATION_BUSY/);
    await compareCopy(world, tree, copy);
  }
}

/** Local copies that follow a tree. */
export const copies = {
  "listed paths are published, and a copy follows": {
    weight: 3,
    when: (model) => completeTrees(model).length > 0,
    run: followChanges,
  },
} as const satisfies Record<string, Operation>;
