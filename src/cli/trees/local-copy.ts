// Brings a local directory up to date with a directory of a tree, for `get`.

import { realpath, rm, rmdir } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import {
  applyPlan,
  type CopyGoal,
  CopyIndex,
  type CopyPlan,
  CopyRecord,
  type CopyState,
  type ExportResult,
  exportTree,
  findObstacles,
  planCopyChanges,
  planWholeCopy,
  type WithheldFile,
} from "../../app/client/copy/index.ts";
import {
  directoriesAbove,
  excludedBy,
  filesNeededToDelete,
  refuseMassDeletion,
  Spool,
} from "../../app/client/local/index.ts";
import {
  countLeaves,
  type MirrorClient,
  NoHonestServerError,
} from "../../app/client/verify/index.ts";
import type { Digest } from "../../core/base/index.ts";
import type { Leaf } from "../../core/mirror/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { type FilterFlags, filterIdentity } from "./filter-flags.ts";

/** The options that say how a copy is checked and changed. */
export interface CopyFlags extends CommonOptions, FilterFlags {
  readonly delete?: boolean;
  readonly maxDelete: number;
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}

/** What was done to a copy. */
export interface CopyReport {
  readonly result: ExportResult;
  /** Local files that are not in the tree, whether they were deleted or kept. The caller closes the list. */
  readonly extraneous: Spool<string>;
  /** Files that are taken down. The caller closes the list. */
  readonly withheld: Spool<WithheldFile>;
  /** Whether only the changes since the last run were looked at. */
  readonly isPartial: boolean;
}

type Copy = CopyGoal & { readonly client: MirrorClient };

/** What to do to a copy. */
interface Work {
  readonly plan: CopyPlan;
  /** The state that the copy is trusted to be in, if the plan has only the changes since then. */
  readonly trusted?: CopyState;
  /** The index to renew. */
  readonly index?: CopyIndex | undefined;
}

/** Downloads what a directory lacks, and with `--delete` removes what it has too much. */
export async function updateDirectory(
  goal: Omit<Copy, "scratch"> & { readonly noticesRoot?: Digest | undefined },
  options: CopyFlags,
): Promise<CopyReport> {
  const { directory } = goal;
  const caches = await cachesOutside(directory, options);
  // The temporary directory is often in memory.
  const copy = {
    ...goal,
    scratch: [caches ?? [], tmpdir(), directory].flat(),
    excludes: options.filter && excludedBy(options.filter),
    deletesExcluded: options.deleteExcluded === true,
  };
  // A new notice may cover any unchanged file.
  const selection = filterIdentity(options) + (goal.noticesRoot ?? "");
  const record = caches === undefined ? undefined : new CopyRecord(caches, directory, selection);
  const index = caches === undefined ? undefined : new CopyIndex(caches, directory);
  let work: Work | undefined;
  try {
    if (options.trustCopy === true) work = await planChanges(copy, record?.read(), options);
    work ??= await planAll(copy, index, options);
    const result = await carryOut(copy, { ...work, record }, options);
    work.plan.steps.close();
    const { extraneous, withheld } = work.plan;
    return { result, extraneous, withheld, isPartial: work.trusted !== undefined };
  } catch (error) {
    work?.plan.close();
    throw error;
  } finally {
    index?.close();
  }
}

async function carryOut(
  copy: Copy,
  work: Work & { readonly record: CopyRecord | undefined },
  options: CopyFlags,
): Promise<ExportResult> {
  const { client, root, directory } = copy;
  const { plan, trusted, index, record } = work;
  const deletes = options.delete === true;
  if (deletes) await checkDeletions(copy, work, options.maxDelete);
  record?.begin();
  const obstacles = deletes ? findObstacles(plan, directory) : new Set<string>();
  await deleteFiles(directory, obstacles);
  const { result, isPlain } = await withProgress(plan.bytes, (onBytes) =>
    applyPlan(client, plan, { directory, index, onBytes }),
  );
  if (deletes) await deleteFiles(directory, plan.extraneous, obstacles);
  const hasExtraneous = !deletes && (plan.extraneous.length > 0 || trusted?.hasExtraneous === true);
  if (isPlain) record?.finish({ root, hasExtraneous });
  return result;
}

/** Returns the directory for the records, unless it is in the copy, where the tree could replace or delete them. */
async function cachesOutside(directory: string, options: CopyFlags): Promise<string | undefined> {
  const home = resolve(homeDirectory(options));
  const caches = join(await realpath(home).catch(() => home), "cache", "copies");
  const names = [directory, await realpath(directory)];
  return names.some((name) => caches.startsWith(join(name, "/"))) ? undefined : caches;
}

/** Downloads a single file or link. */
export async function downloadLeaf(
  client: MirrorClient,
  leaf: Leaf,
  { directory, name }: { readonly directory: string; readonly name: string },
): Promise<CopyReport> {
  const result = await withProgress(leaf.kind === "file" ? leaf.size : 0, (onBytes) =>
    exportTree(client, new Map([[name, leaf]]), { directory, onBytes }),
  );
  return { result, extraneous: new Spool(), withheld: new Spool(), isPartial: false };
}

function withProgress<T>(
  totalBytes: number,
  work: (onBytes: (done: number) => void) => Promise<T>,
): Promise<T> {
  const bar = progressBar("fetch", "bytes");
  return work((doneBytes) => bar.update(doneBytes, totalBytes)).finally(() => bar.stop());
}

async function planAll(
  copy: Copy,
  index: CopyIndex | undefined,
  options: CopyFlags,
): Promise<Work> {
  const plan = await planWholeCopy(copy, {
    // With --checksum the index is renewed, but not believed.
    index: options.checksum === true ? undefined : index,
    onUnreadable: (path) =>
      printStderr(`ignored, since its name is not UTF-8: ${JSON.stringify(path)}`),
  });
  return { plan, index };
}

/** Plans only the changes since the last run. Returns `undefined`, and says why, if they are not known. */
async function planChanges(
  copy: Copy,
  last: CopyState | undefined,
  options: CopyFlags,
): Promise<Work | undefined> {
  const giveUp = (reason: string): undefined =>
    void printStderr(`checking the whole copy, since ${reason}`);
  if (last === undefined)
    return giveUp("no complete earlier run is on record for its current state");
  if (last.hasExtraneous && options.delete === true)
    return giveUp("an earlier run kept files that are not in the tree");
  try {
    return { plan: await planCopyChanges(copy, last.root), trusted: last };
  } catch (error) {
    if (!(error instanceof NoHonestServerError)) throw error;
    return giveUp("no server has its earlier version");
  }
}

async function checkDeletions(
  { client, directory }: Copy,
  { plan, trusted }: Work,
  share: number,
): Promise<void> {
  const deleted = plan.extraneous.length;
  const total =
    trusted === undefined
      ? plan.localFiles
      : await countLeaves(client, trusted.root, filesNeededToDelete(deleted, share));
  refuseMassDeletion(deleted, { total, where: directory, share });
}

/** Deletes files, which must be sorted, and the directories that are empty then. */
async function deleteFiles(
  directory: string,
  paths: Iterable<string>,
  except?: ReadonlySet<string>,
): Promise<void> {
  let parents: readonly string[] = [];
  const leaveFor = async (next: readonly string[]): Promise<void> => {
    for (const parent of parents.filter((path, depth) => path !== next[depth]).reverse())
      await rmdir(join(directory, parent)).catch(() => undefined);
    parents = next;
  };
  for (const path of paths) {
    if (except?.has(path)) continue;
    await leaveFor(directoriesAbove(path));
    await rm(join(directory, path), { force: true });
  }
  await leaveFor([]);
}
