import type { Stats } from "node:fs";
import { realpath, stat } from "node:fs/promises";
import { setImmediate } from "node:timers/promises";
import { compareText, type Digest } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { HashPool } from "./hash-pool.ts";
import { LocalTreeError } from "./local-error.ts";
import { readLeaf, scanConcurrency, statOf } from "./read-leaf.ts";
import { walkLocal, yieldIntervalMs } from "./walk-local.ts";

/** A leaf of a local directory, and the file it describes. */
export interface LocalLeaf {
  /** The file or link, as a tree describes it. */
  readonly leaf: Leaf;
  /** Its path on the local file system. */
  readonly file: string;
}

/** What a scan reports. */
export interface ScanOptions {
  /** Called after each path, with the number of scanned paths and their total. */
  readonly onFile?: (done: number, total: number) => void;
  /** Called for each path that a tree cannot hold. Without it, the first such path is an error. */
  readonly onOmitted?: (path: string, reason: string) => void;
  /** Called for each empty directory: a tree holds only files and links. */
  readonly onEmptyDirectory?: (path: string) => void;
}

/**
 * Returns the leaves of a directory by path: files with their digests, and links, which are not followed. Omits
 * sockets, pipes, devices, and names and link targets that are not UTF-8 or begin with U+FEFF, and reports them to
 * `onOmitted`. `onFile` reports progress. Throws LocalTreeError.
 */
export async function scanDirectory(
  directory: string,
  options: ScanOptions = {},
): Promise<ReadonlyMap<string, LocalLeaf>> {
  const root = await resolveDirectory(directory);
  const { paths, emptyDirectories, unreadable } = await walkLocal(root);
  for (const path of unreadable) omit(path, "the name is not UTF-8", options);
  for (const path of emptyDirectories) options.onEmptyDirectory?.(path);
  return scanPaths(root, paths, options);
}

/** Returns the real path of a directory. Throws LocalTreeError if there is none. */
export async function resolveDirectory(directory: string): Promise<string> {
  if ((await stat(directory).catch(() => undefined))?.isDirectory()) return realpath(directory);
  throw new LocalTreeError(`${directory} is not a directory`);
}

/** Returns the real path of a regular file. Throws LocalTreeError if there is none. */
export async function resolveFile(file: string): Promise<string> {
  if ((await stat(file).catch(() => undefined))?.isFile()) return realpath(file);
  throw new LocalTreeError(`${file} is not a file`);
}

function omit(path: string, reason: string, { onOmitted }: ScanOptions): void {
  if (onOmitted === undefined)
    throw new LocalTreeError(
      `${JSON.stringify(path)} cannot be in a tree: ${reason}; leave it out`,
    );
  onOmitted(path, reason);
}

/** Returns the leaves at existing paths below `root`, as {@link scanDirectory} does. */
export async function scanPaths(
  root: string,
  paths: readonly string[],
  options: ScanOptions & {
    /** What is already known of the paths. */
    readonly stats?: ReadonlyMap<string, Stats>;
  },
): Promise<ReadonlyMap<string, LocalLeaf>> {
  const { onFile } = options;
  const leaves = new Map<string, LocalLeaf>();
  const pool = new HashPool();
  let next = 0;
  let done = 0;
  let yieldAtMs = performance.now() + yieldIntervalMs;
  const work = async (): Promise<void> => {
    for (let path = paths[next++]; path !== undefined; path = paths[next++]) {
      const file = `${root}/${path}`;
      const result = readLeaf(file, { path, pool, stat: options.stats?.get(path) ?? statOf(file) });
      // Most files are handled synchronously, and awaiting would take as long as scanning them.
      const leaf = result instanceof Promise ? await result : result;
      if ("omitted" in leaf) omit(path, leaf.omitted, options);
      else leaves.set(path, { leaf, file });
      onFile?.(++done, paths.length);
      if (performance.now() < yieldAtMs) continue;
      await setImmediate();
      yieldAtMs = performance.now() + yieldIntervalMs;
    }
  };
  try {
    await Promise.all(Array.from({ length: scanConcurrency }, work));
  } catch (error) {
    // Stop the other workers.
    next = paths.length;
    throw error;
  } finally {
    await pool.close();
  }
  return new Map([...leaves].sort((a, b) => compareText(a[0], b[0])));
}

/** Returns the leaf of one file, as {@link scanDirectory} would. Throws LocalTreeError. */
export async function scanFile(file: string): Promise<LocalLeaf> {
  const pool = new HashPool();
  try {
    const leaf = await readLeaf(file, { path: "file", pool, stat: statOf(file) });
    if ("omitted" in leaf) throw new LocalTreeError(`${file}: ${leaf.omitted}`);
    return { leaf, file };
  } finally {
    await pool.close();
  }
}

/** Maps each digest to a local file with that content. */
export function filesByDigest(leaves: ReadonlyMap<string, LocalLeaf>): ReadonlyMap<Digest, string> {
  const files = new Map<Digest, string>();
  for (const { leaf, file } of leaves.values())
    if (leaf.kind === "file") files.set(leaf.digest, file);
  return files;
}
