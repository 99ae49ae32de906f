// The clone in an importer's cache. Git assumes that a repository is whole, but a cache can be damaged or cleaned up.

import { createHash } from "node:crypto";
import { existsSync, globSync } from "node:fs";
import { readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { join, relative, resolve } from "node:path";
import { transferHoursMax } from "../command.ts";
import { SourceError } from "../source-error.ts";
import { git } from "./git-command.ts";
import { hasValidChecksum } from "./git-packs.ts";

/** Calls `stage` with the path of the clone, which has every object that its references need, or does not exist. */
export async function withClone<T>(work: string, stage: (clone: string) => Promise<T>): Promise<T> {
  const [clone, record] = [resolve(work, "clone"), join(work, "fingerprint")];
  await removeUnfinished(work);
  if (existsSync(clone) && !(await isUnchanged(clone, record)) && !(await isConnected(clone)))
    await rm(clone, { recursive: true, force: true });
  const hadClone = existsSync(clone);
  const result = await stage(clone).catch(async (error: unknown) => {
    for (const path of globSync("clone/objects/pack/pack-*.{pack,idx}", { cwd: work }))
      if (await discardIfDamaged(work, path)) break;
    // The clone of an earlier run was unusable, so a new one may succeed.
    if (!hadClone || existsSync(clone)) throw error;
    return stage(clone);
  });
  await writeFile(record, await fingerprintOf(clone));
  return result;
}

/** Whether the clone is as a successful run has left it. That saves a walk of the whole history. */
const isUnchanged = (clone: string, record: string): Promise<boolean> =>
  Promise.all([readFile(record, "utf8"), fingerprintOf(clone)]).then(
    ([recorded, current]) => recorded === current,
    () => false,
  );

const isConnected = (clone: string): Promise<boolean> =>
  git(clone, ["rev-list", "--objects", "--all", "--quiet"], { hoursMax: transferHoursMax }).then(
    () => true,
    () => false,
  );

/** Covers the names of all files, the sizes of the objects, which have checksums, and the content of the rest. */
async function fingerprintOf(clone: string): Promise<string> {
  const hash = createHash("sha256");
  for (const path of await listFiles(clone)) {
    const file = join(clone, path);
    const content = path.startsWith("objects")
      ? String((await stat(file)).size)
      : await readFile(file);
    hash.update(`${path}\0`).update(content);
  }
  return hash.digest("hex");
}

/** Returns the relative paths of all files in a directory, sorted. */
export async function listFiles(directory: string): Promise<readonly string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(directory, join(entry.parentPath, entry.name)))
    .sort();
}

/** An interrupted git leaves a part of a clone or of a pack, locks, or a mark that keeps it from rewriting a pack. */
export async function removeUnfinished(work: string): Promise<void> {
  const inClone = [
    "objects/pack/{tmp_*,*.temp,*.keep}",
    "*.lock",
    "refs/**/*.lock",
    "packed-refs.new",
  ];
  for (const path of globSync(["git-*", ...inClone.map((one) => `clone/${one}`)], { cwd: work }))
    await rm(join(work, path), { recursive: true, force: true });
}

export const isPackFile = (path: string): boolean => /\.(pack|idx)$/.test(path);

/** Discards a pack or an index with a wrong checksum, and the clone, which shares its bytes. Returns whether it did. */
export async function discardIfDamaged(work: string, path: string): Promise<boolean> {
  if (!isPackFile(path) || (await hasValidChecksum(join(work, path)))) return false;
  for (const one of [path, "clone"]) await rm(join(work, one), { recursive: true, force: true });
  return true;
}

export async function requireIntact(work: string, path: string): Promise<void> {
  if (await discardIfDamaged(work, path))
    throw new SourceError(`${join(work, path)} was damaged, and is discarded; import again`);
}
