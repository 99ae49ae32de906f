import type { Dirent } from "node:fs";
import { lstat, readdir } from "node:fs/promises";

/** Directories in which rsync keeps unfinished files (rsync(1): `--delay-updates`, `--partial-dir`). */
export const temporaryDirectories: readonly string[] = [".~tmp~", ".rsync-partial", ".rsync-tmp"];

/** While rsync receives the file `NAME`, it is called `.NAME.XXXXXX`, with six random letters or digits. */
export const temporaryPattern: string = `.?*.${"[a-zA-Z0-9]".repeat(6)}`;

const temporaryName = /^\..+\.[a-zA-Z0-9]{6}$/;

/** Endings that people choose: a word, a number, or both, as in `backup`, `Sample`, `sha256` and `202612`. */
const humanSuffix = /^([A-Z]?[a-z]+|[A-Z]+)?\d*$/;
/** Endings that people may choose: `macOSX`, and those with letters of one case only, as in `3f2a9c`. */
const possiblyHumanSuffix = /^([A-Z]?[a-z]+[A-Z]+[a-z]*|[a-z\d]+|[A-Z\d]+)$/;

/**
 * Whether a name that matches {@link temporaryPattern} is certainly rsync's, and not a file such as `.profile.backup`.
 * `isPrivate`: only its owner can read it, which is how rsync creates unfinished files.
 */
export function isTemporary(name: string, isPrivate: boolean): boolean {
  const suffix = name.slice(-6);
  if (humanSuffix.test(suffix)) return false;
  return isPrivate || !possiblyHumanSuffix.test(suffix);
}

/** Yields the temporary files of an rsync that writes into a directory, or has been interrupted there. */
export async function* findTemporaryFiles(root: string): AsyncGenerator<string> {
  const pending = [root];
  for (let directory = pending.pop(); directory !== undefined; directory = pending.pop()) {
    // Unreadable directories are reported when the tree is published.
    for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
      const path = `${directory}/${entry.name}`;
      if (isSuspect(entry) && (entry.isDirectory() || (await isUnfinished(path)))) yield path;
      else if (entry.isDirectory()) pending.push(path);
    }
  }
}

const isSuspect = (entry: Dirent): boolean =>
  entry.isDirectory() ? temporaryDirectories.includes(entry.name) : temporaryName.test(entry.name);

async function isUnfinished(path: string): Promise<boolean> {
  const stats = await lstat(path).catch(() => undefined);
  return stats !== undefined && isTemporary(path, (stats.mode & 0o077) === 0);
}
