import type { Dirent } from "node:fs";
import { lstat, readdir } from "node:fs/promises";

/** Directories in which rsync keeps unfinished files (rsync(1): `--delay-updates`, `--partial-dir`). */
export const temporaryDirectories: readonly string[] = [".~tmp~", ".rsync-partial", ".rsync-tmp"];

/** While rsync receives the file `NAME`, it is called `.NAME.XXXXXX`, with six random letters or digits. */
export const temporaryForm: string = `.?*.${"[a-zA-Z0-9]".repeat(6)}`;

const form = /^\..+\.[a-zA-Z0-9]{6}$/;

/** Endings that people choose: a word, a number, or both, as in `backup`, `Sample`, `sha256` and `202612`. */
const chosen = /^([A-Z]?[a-z]+|[A-Z]+)?\d*$/;
/** Endings that people may choose: `macOSX`, and those of capitals or small letters only, as in `3f2a9c`. */
const perhapsChosen = /^([A-Z]?[a-z]+[A-Z]+[a-z]*|[a-z\d]+|[A-Z\d]+)$/;

/**
 * Whether a name of the {@link temporaryForm} is surely one of rsync, and not a file such as `.profile.backup`.
 * `isPrivate`: only its owner can read it, as rsync wants of unfinished files.
 */
export function isTemporary(name: string, isPrivate: boolean): boolean {
  const ending = name.slice(-6);
  if (chosen.test(ending)) return false;
  return isPrivate || !perhapsChosen.test(ending);
}

/** Yields the temporary files of an rsync that writes into a directory, or has been interrupted there. */
export async function* temporaryIn(top: string): AsyncGenerator<string> {
  const left = [top];
  for (let directory = left.pop(); directory !== undefined; directory = left.pop()) {
    // What cannot be read is reported when the directory is published.
    for (const entry of await readdir(directory, { withFileTypes: true }).catch(() => [])) {
      const path = `${directory}/${entry.name}`;
      if (isSuspect(entry) && (entry.isDirectory() || (await isUnfinished(path)))) yield path;
      else if (entry.isDirectory()) left.push(path);
    }
  }
}

const isSuspect = (entry: Dirent): boolean =>
  entry.isDirectory() ? temporaryDirectories.includes(entry.name) : form.test(entry.name);

async function isUnfinished(path: string): Promise<boolean> {
  const found = await lstat(path).catch(() => undefined);
  return found !== undefined && isTemporary(path, (found.mode & 0o077) === 0);
}
