import { lstatSync, type Stats } from "node:fs";
import { rm } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { hasCode } from "../../core/base/index.ts";
import type { FileSystem } from "../ports/index.ts";
import { nodeFiles } from "./durable.ts";

type Lister = Pick<FileSystem, "readdir">;

/** Returns `undefined` for ENOENT, and rethrows any other error. Use {@link unlessAbsent} if a mistake costs data. */
export function ignoreAbsent(error: unknown): undefined {
  if (!hasCode(error, "ENOENT")) throw error;
}

/**
 * Accesses a path; returns `undefined` if its directory does not list it. ENOENT alone proves nothing: a link to an
 * unmounted volume yields it too.
 */
export async function unlessAbsent<T>(
  path: string,
  access: (path: string) => Promise<T>,
  files: Lister = nodeFiles,
): Promise<T | undefined> {
  try {
    return await access(path);
  } catch (error) {
    ignoreAbsent(error);
    const parent = dirname(path);
    if (parent === path) throw error;
    const isListed = (await listIfPresent(parent, files)).includes(basename(path));
    return isListed ? access(path) : undefined;
  }
}

/** Returns the names in a directory; none if it is absent by {@link unlessAbsent}. */
export async function listIfPresent(
  directory: string,
  files: Lister = nodeFiles,
): Promise<readonly string[]> {
  return (await unlessAbsent(directory, (path) => files.readdir(path), files)) ?? [];
}

/** Removes a file or a directory with its content, unless it is absent by {@link unlessAbsent}. */
export async function removeIfPresent(path: string): Promise<void> {
  await unlessAbsent(path, () => rm(path, { recursive: true }));
}

/**
 * Like `lstat`, for a name that is usually absent from a directory in use. It blocks, since the thread pool and the
 * error would cost twenty times as much.
 */
export function probeFile(path: string): Stats | undefined {
  return lstatSync(path, { throwIfNoEntry: false });
}
