// Brings a local directory up to date with a directory of a tree, for `get`.

import { realpath, rm, rmdir } from "node:fs/promises";
import { join, resolve } from "node:path";
import {
  CopyRecord,
  type CopyState,
  countLeaves,
  directoriesAbove,
  type ExportResult,
  fetchDifferences,
  filesNeededToDelete,
  isUnfinished,
  LocalPaths,
  type MirrorClient,
  NoHonestServerError,
  refuseMassDeletion,
  ScanCache,
  updateCopy,
  walkLocal,
} from "../../app/client/trees/index.ts";
import type { Digest } from "../../core/base/index.ts";
import type { Leaf } from "../../core/mirror/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";

/** The options that say how a copy is checked and changed. */
export interface CopyFlags extends CommonOptions {
  readonly delete?: boolean;
  readonly maxDelete: number;
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}

/** What was done to a copy. */
export interface CopyReport {
  readonly result: ExportResult;
  /** Local files that are not in the tree, whether they were deleted or kept. */
  readonly extraneous: readonly string[];
  /** Whether only the changes since the last run were looked at. */
  readonly isPartial: boolean;
}

/** An existing local directory, and what it should hold. */
interface Copy {
  readonly client: MirrorClient;
  readonly root: Digest;
  readonly directory: string;
}

/** What to check or write, and what is left over. */
interface Work {
  readonly leaves: ReadonlyMap<string, Leaf>;
  readonly extraneous: readonly string[];
  /** Returns the number of local files, or a lower bound of at least `enough`. */
  readonly countFiles: (enough: number) => Promise<number>;
}

/** Downloads what a directory lacks, and with `--delete` removes what it has too much. */
export async function updateDirectory(copy: Copy, options: CopyFlags): Promise<CopyReport> {
  const { client, root, directory } = copy;
  const caches = await cachesOutside(directory, options);
  const record = caches === undefined ? undefined : new CopyRecord(caches, directory);
  const last = record?.read();
  const changes = options.trustCopy === true ? await planChanges(copy, last, options) : undefined;
  const work = changes ?? (await planAll(copy));
  const { leaves, extraneous } = work;
  const isPartial = changes !== undefined;
  const cache =
    isPartial || caches === undefined ? undefined : await ScanCache.open(caches, directory);
  const digests = options.checksum === true ? writeOnly(cache) : cache;
  if (options.delete === true) await checkDeletions(directory, work, options.maxDelete);
  record?.begin();
  if (options.delete === true) await deleteFiles(directory, extraneous);
  const { result, isPlain } = await download(client, leaves, { directory, cache: digests });
  const hasExtraneous =
    options.delete !== true &&
    (extraneous.length > 0 || (isPartial && last?.hasExtraneous === true));
  if (isPlain) record?.finish({ root, hasExtraneous });
  // Without a writable home, the next run only takes longer.
  await cache?.save().catch(() => undefined);
  return { result, extraneous, isPartial };
}

/** Returns a cache that is renewed, but not believed. */
function writeOnly(cache: ScanCache | undefined): Parameters<typeof updateCopy>[2]["cache"] {
  return cache && { leafOf: () => undefined, noteFile: cache.noteFile.bind(cache) };
}

/** Returns the directory for the records, unless it is in the copy, where the tree could replace or delete them. */
async function cachesOutside(directory: string, options: CopyFlags): Promise<string | undefined> {
  const home = resolve(homeDirectory(options));
  const caches = join(await realpath(home).catch(() => home), "cache", "copies");
  const names = [directory, await realpath(directory)];
  return names.some((name) => caches.startsWith(join(name, "/"))) ? undefined : caches;
}

/** Writes files with a progress bar. */
export function download(
  ...[client, leaves, to]: Parameters<typeof updateCopy>
): ReturnType<typeof updateCopy> {
  let totalBytes = 0;
  for (const leaf of leaves.values()) totalBytes += leaf.kind === "file" ? leaf.size : 0;
  const bar = progressBar("fetch", "bytes");
  const onBytes = (doneBytes: number): void => bar.update(doneBytes, totalBytes);
  return updateCopy(client, leaves, { ...to, onBytes }).finally(() => bar.stop());
}

async function planAll({ client, root, directory }: Copy): Promise<Work> {
  const leaves = await client.leavesBelow(root);
  const { paths, unreadable } = await walkLocal(directory);
  for (const path of unreadable)
    printStderr(`ignored, since its name is not UTF-8: ${JSON.stringify(path)}`);
  const extraneous = paths.filter((path) => !leaves.has(path) && !isUnfinished(path)).sort();
  return { leaves, extraneous, countFiles: async () => paths.length };
}

/** Plans only the changes since the last run. Returns `undefined`, and says why, if they are not known. */
async function planChanges(
  { client, root, directory }: Copy,
  last: CopyState | undefined,
  options: CopyFlags,
): Promise<Work | undefined> {
  const giveUp = (reason: string): undefined =>
    void printStderr(`checking the whole copy, since ${reason}`);
  if (last === undefined)
    return giveUp("no complete earlier run is on record for its current state");
  if (last.hasExtraneous && options.delete === true)
    return giveUp("an earlier run kept files that are not in the tree");
  const differences = await fetchDifferences(client, { before: last.root, after: root }).catch(
    (error: unknown) => {
      if (!(error instanceof NoHonestServerError)) throw error;
      return giveUp("no server has its earlier version");
    },
  );
  if (differences === undefined) return undefined;
  const local = new LocalPaths(directory);
  return {
    leaves: new Map(differences.flatMap(({ path, after }) => (after ? [[path, after]] : []))),
    extraneous: differences
      .filter(({ path, after }) => after === undefined && local.stat(path)?.isDirectory() === false)
      .map(({ path }) => path),
    countFiles: (enough) => countLeaves(client, last.root, enough),
  };
}

async function checkDeletions(
  where: string,
  { extraneous, countFiles }: Work,
  share: number,
): Promise<void> {
  const total = await countFiles(filesNeededToDelete(extraneous.length, share));
  refuseMassDeletion(extraneous.length, { total, where, share });
}

/** Deletes files, and the directories that are empty then. Call it before fetching: they may occupy paths of the tree. */
async function deleteFiles(directory: string, paths: readonly string[]): Promise<void> {
  for (const path of paths) await rm(join(directory, path));
  const parents = new Set(paths.flatMap(directoriesAbove));
  for (const path of [...parents].sort().reverse())
    await rmdir(join(directory, path)).catch(() => undefined);
}
