import { open, stat } from "node:fs/promises";
import type { Digest } from "../../core/base/index.ts";
import { unlessAbsent } from "../files/index.ts";
import { hashPrefix } from "./checksums.ts";
import type { LargeFiles } from "./large-files.ts";
import { recipeFiles } from "./recipe.ts";

/** A file that recipes (deltas) have hard links to. */
interface Base {
  readonly path: string;
  readonly size: number;
  readonly inode: string;
  readonly recipes: Digest[];
}

/**
 * Yields the recipes (deltas) whose base is one of these removed blobs. A recipe does not name its base, and keeps all
 * of its bytes, so this reads every base that is not a stored blob itself.
 */
export async function* recipesBasedOn(
  files: LargeFiles,
  removed: { readonly digests: ReadonlySet<string>; readonly sizes: ReadonlySet<number> },
): AsyncGenerator<Digest> {
  for (const { path, size, recipes } of await orphanedBases(files)) {
    // A damaged copy has another hash.
    const file = removed.sizes.has(size) ? undefined : await unlessAbsent(path, open);
    const hasher = await (file && hashPrefix(file, size).finally(() => file.close()));
    if (hasher === undefined || removed.digests.has(hasher.digest())) yield* recipes;
  }
}

/** The number of links does not tell which bases are blobs, since a backup may have added some. */
async function orphanedBases(files: LargeFiles): Promise<Iterable<Base>> {
  const bases = new Map<string, Base>();
  for await (const digest of files.recipes()) {
    const found = await identify(recipeFiles(files.path(digest)).base);
    if (found === undefined) continue;
    const base = bases.get(found.inode) ?? found;
    base.recipes.push(digest);
    bases.set(base.inode, base);
  }
  for await (const names of files.directory.list()) {
    if (bases.size === 0) break;
    for (const name of names.filter((one) => !one.includes(".")))
      bases.delete((await identify(files.directory.path(name)))?.inode ?? "");
  }
  return bases.values();
}

async function identify(path: string): Promise<Base | undefined> {
  const stats = await unlessAbsent(path, () => stat(path, { bigint: true }));
  return stats && { path, size: Number(stats.size), inode: String(stats.ino), recipes: [] };
}
