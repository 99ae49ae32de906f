// A clone that stays between runs. Git assumes that a repository is whole, but a cache can be damaged or cleaned up.

import { existsSync, globSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { transferHoursMax } from "../command.ts";
import { git } from "./git-command.ts";
import { hasValidChecksum } from "./git-packs.ts";

/**
 * Calls `work`, which creates or updates a clone. If it fails, or its result `isFailure`, and the clone of an earlier run
 * proves damaged, it is called again without that clone.
 */
export async function withClone<T>(
  clone: string,
  work: () => Promise<T>,
  isFailure: (result: T) => boolean = () => false,
): Promise<T> {
  await removeUnfinished(clone);
  const hadClone = existsSync(clone);
  const attempt = work();
  const hasFailed = await attempt.then(isFailure, () => true);
  if (!hasFailed || !hadClone || (await isSound(clone))) return attempt;
  await rm(clone, { recursive: true, force: true });
  return work();
}

/** Throws unless the clone has every object that its references need. It walks the whole history. */
export async function requireComplete(clone: string): Promise<void> {
  await git(clone, ["rev-list", "--objects", "--all", "--quiet"], { hoursMax: transferHoursMax });
}

async function isSound(clone: string): Promise<boolean> {
  try {
    for (const path of globSync("objects/pack/pack-*.{pack,idx}", { cwd: clone }))
      if (!(await hasValidChecksum(join(clone, path)))) return false;
    await requireComplete(clone);
    return true;
  } catch {
    return false;
  }
}

/** An interrupted git leaves a part of a clone or of a pack, locks, or a mark that keeps it from rewriting a pack. */
export async function removeUnfinished(clone: string): Promise<void> {
  const inClone = [
    "objects/pack/{tmp_*,*.temp,*.keep}",
    "*.lock",
    "refs/**/*.lock",
    "packed-refs.new",
  ];
  for (const [cwd, patterns] of [
    [dirname(clone), ["git-*"]],
    [clone, inClone],
  ] as const)
    for (const path of globSync(patterns, { cwd }))
      await rm(join(cwd, path), { recursive: true, force: true });
}
