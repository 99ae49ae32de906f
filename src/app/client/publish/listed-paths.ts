// Compares a tree with the listed paths of a directory, in batches.

import type { Stats } from "node:fs";
import type { Digest } from "../../../core/base/index.ts";
import type { Descent, Leaf } from "../../../core/mirror/index.ts";
import {
  batchesOf,
  LocalPaths,
  type ScanOptions,
  type Selection,
  SortedSpool,
  type Spool,
  scanPaths,
} from "../local/index.ts";
import { fetchDescents } from "../verify/index.ts";
import {
  compareTries,
  type NodeClient,
  type OrderedDifference,
  type Task,
  tasksFor,
} from "./compare-tries.ts";

/** Paths that are read, or looked up in the tree, together. */
const batchPaths = 4096;

/** A listed path, and what the directory has there. What is in a directory counts only if it is listed too. */
export type ListedPath = readonly [path: string, found: Leaf | "directory" | "missing"];

/** A set of paths of any size, in which the paths below a directory follow it directly. */
export class PathSet {
  readonly #keys = new SortedSpool();
  #added = 0;

  /** `path` must be valid in a tree. */
  add(path: string): void {
    // NUL sorts before every character of a name.
    this.#keys.add(path.replaceAll("/", "\0"));
    this.#added++;
  }

  /** The number of paths, including repetitions. */
  get added(): number {
    return this.#added;
  }

  *[Symbol.iterator](): Generator<string> {
    for (const key of this.#keys) yield key.replaceAll("\0", "/");
  }

  close(): void {
    this.#keys.close();
  }
}

/** Reads these paths of the directory `root`, a real path. Returns the number of files and links. Throws LocalTreeError. */
export async function scanListed(
  root: string,
  paths: PathSet,
  {
    into,
    onFile,
    selection,
    ...options
  }: ScanOptions & { readonly into: Spool<ListedPath>; readonly selection?: Selection },
): Promise<number> {
  let done = 0;
  let fileCount = 0;
  for (const batch of batchesOf(paths, batchPaths)) {
    const { stats, others } = classify(new LocalPaths(root, selection), batch);
    const local = await scanPaths(root, [...stats.keys()], {
      ...options,
      stats,
      onFile: (count) => onFile?.(done + count, paths.added),
    });
    for (const path of batch) {
      const found = others.get(path) ?? local.get(path)?.leaf;
      if (found !== undefined) into.push([path, found]);
    }
    done += batch.length;
    fileCount += local.size;
  }
  return fileCount;
}

/** Counts the files and links among these paths of the directory `root`, without reading any. */
export function countListedFiles(root: string, paths: PathSet, selection?: Selection): number {
  let count = 0;
  for (const batch of batchesOf(paths, batchPaths))
    count += classify(new LocalPaths(root, selection), batch).stats.size;
  return count;
}

/** Separates the files and links from the other paths. One that is left out counts as missing. */
function classify(
  localPaths: LocalPaths,
  paths: readonly string[],
): {
  readonly stats: ReadonlyMap<string, Stats>;
  readonly others: ReadonlyMap<string, "directory" | "missing">;
} {
  const stats = new Map<string, Stats>();
  const others = new Map<string, "directory" | "missing">();
  for (const path of paths) {
    const stat = localPaths.stat(path);
    if (stat === undefined) others.set(path, "missing");
    else if (stat.isDirectory()) others.set(path, "directory");
    else stats.set(path, stat);
  }
  return { stats, others };
}

/**
 * Yields the differences between a tree and the listed paths, depth first. They include what the tree has in the way of
 * a listed file. Reports the paths that exist on neither side to `onUnknown`.
 */
export async function* compareListed(
  listed: Iterable<ListedPath>,
  {
    client,
    root,
    onUnknown,
  }: {
    readonly client: NodeClient;
    readonly root: Digest | undefined;
    readonly onUnknown: (path: string) => void;
  },
): AsyncGenerator<readonly OrderedDifference[]> {
  const planner = new ListPlanner();
  for (const batch of batchesOf(listed, batchPaths)) {
    const paths = batch.map(([path]) => path);
    client.trim(batchPaths);
    const descents = root === undefined ? undefined : await fetchDescents(client, root, paths);
    const tasks = batch.flatMap(([path, found]) => {
      const inTree = reachedBy(path, descents?.get(path));
      if (found === "missing" && inTree?.path !== path) onUnknown(path);
      return planner.next([path, found], inTree);
    });
    yield* compareTries(tasks, { client });
  }
  yield* compareTries(planner.release(), { client });
}

/** What a tree has at a path, or the file or link that it has above it. */
interface Reached {
  readonly path: string;
  readonly entry: NonNullable<Descent["entry"]>;
}

function reachedBy(path: string, descent: Descent | undefined): Reached | undefined {
  if (descent?.entry === undefined) return undefined;
  return { path: path.split("/").slice(0, descent.depth).join("/"), entry: descent.entry };
}

/** Turns sorted paths into tasks, so that nothing is removed twice. */
class ListPlanner {
  /** The last path at and below which the tree keeps nothing. */
  #cleared: string | undefined;
  /** A file of the tree that is a directory here. Its removal waits until it is known whether an addition needs it. */
  #held: Reached | undefined;

  next([path, found]: ListedPath, inTree: Reached | undefined): readonly Task[] {
    const earlier =
      this.#held === undefined || path.startsWith(`${this.#held.path}/`) ? [] : this.release();
    const isCleared = this.#cleared !== undefined && path.startsWith(`${this.#cleared}/`);
    return [...earlier, ...this.#tasks([path, found], isCleared ? undefined : inTree)];
  }

  /** Returns the removal that is held back, if any. */
  release(isReplaced = false): readonly Task[] {
    const held = this.#held;
    if (held === undefined) return [];
    [this.#held, this.#cleared] = [undefined, held.path];
    return tasksFor(held.path, { before: held.entry, after: undefined }, isReplaced);
  }

  #tasks([path, found]: ListedPath, inTree: Reached | undefined): readonly Task[] {
    const after = typeof found === "string" ? undefined : found;
    if (inTree?.path === path && found !== "directory") {
      this.#cleared = path;
      return tasksFor(path, { before: inTree.entry, after });
    }
    // A path that does not exist here says nothing about the file that the tree has above it.
    if (found === "missing") return [];
    if (inTree !== undefined && inTree.entry.kind !== "directory") this.#held = inTree;
    return after === undefined
      ? []
      : [...this.release(true), ...tasksFor(path, { before: undefined, after })];
  }
}
