import { mkdirSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Digest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import {
  ExportError,
  isAnyInUse,
  type OwnedDestination,
  withDestination,
} from "../directory/index.ts";
import type { CheckedFilter } from "../local/index.ts";
import {
  checkedFilter,
  defaultMaxDelete,
  type FilterRule,
  filesNeededToDelete,
  isWithin,
  refuseMassDeletion,
  warnOnce,
} from "../local/index.ts";
import {
  countLeaves,
  type MirrorClient,
  NoHonestServerError,
  type NoticeBoard,
} from "../verify/index.ts";
import { applyPlan } from "./apply-plan.ts";
import { CopyIndex } from "./copy-index.ts";
import {
  type CopyGoal,
  type CopyPlan,
  planCopyChanges,
  planWholeCopy,
  type WithheldFile,
} from "./copy-plan.ts";
import { CopyRecord, type CopyState } from "./copy-record.ts";
import { type ExportResult, refuseCollisions } from "./export-tree.ts";
import { findObstacles, replacedFiles } from "./obstacles.ts";

/** FUSE takes the other spellings of a removed name to exist for another second. */
const nameCacheMs = 1100;

/** How a local copy is checked and changed. */
export interface CopyOptions {
  /** Whether to delete local files that the tree lacks, or that are taken down. */
  readonly delete?: boolean | undefined;
  /** The largest share of the files, from 0 to 1, that may be deleted. Default: 0.5. */
  readonly maxDelete?: number | undefined;
  /** Rules of rsync. An excluded path is neither written nor deleted. */
  readonly filter?: readonly FilterRule[] | undefined;
  /** Whether to delete excluded files too. It implies `delete`. */
  readonly deleteExcluded?: boolean | undefined;
  /** Where to keep records that spare the next run from reading every file. Default: none are kept. */
  readonly cacheDirectory?: string | undefined;
  /** How files that the records know are checked: by `content`, by `metadata` (the default), or not at all. */
  readonly check?: "content" | "metadata" | "none" | undefined;
  /** Ends the download at its next progress. A later one resumes it. */
  readonly signal?: AbortSignal | undefined;
  /** Called with the bytes that are checked or written, and their total. */
  readonly onProgress?: ((doneBytes: number, totalBytes: number) => void) | undefined;
  /** Called for each note, such as a pattern that cannot match. */
  readonly onWarning?: ((message: string) => void) | undefined;
  /** Called at the end for each local file that is not in the tree, whether it was deleted or kept. */
  readonly onExtraneous?: ((path: string) => void) | undefined;
  /** Called at the end for each file that is taken down. */
  readonly onWithheld?: ((file: WithheldFile) => void) | undefined;
}

/** What was done to a copy. */
export interface CopyResult extends ExportResult {
  /** Number of local files that are not in the tree. */
  readonly extraneous: number;
  /** Number of files that were left out because they are taken down. */
  readonly withheld: number;
  /** Whether only the changes since the last run were looked at. */
  readonly isPartial: boolean;
}

/** A directory of a tree. */
interface CopySource {
  readonly client: MirrorClient;
  readonly root: Digest;
  /** `TREE/PATH`. */
  readonly target: string;
  readonly notices: NoticeBoard;
}

/** One run, while it owns the directory. */
interface Run extends CopyGoal {
  readonly client: MirrorClient;
  readonly destination: OwnedDestination;
  readonly index: CopyIndex | undefined;
  readonly rules: CheckedFilter;
  /** The state in which the last run left the copy, if that is known. */
  readonly last: CopyState | undefined;
}

/** Brings a local directory up to date. Throws DESTINATION_BUSY if another run owns it. */
export async function updateCopy(
  { client, root, target, notices }: CopySource,
  directory: string,
  options: CopyOptions,
): Promise<CopyResult> {
  const { filter = [], onWarning = (message) => process.emitWarning(message) } = options;
  const rules = checkedFilter(filter, {
    directory,
    counterpart: `/${target}`,
    onWarning: warnOnce(onWarning),
  });
  const deletesExcluded = options.deleteExcluded === true;
  const excludes = filter.length === 0 ? undefined : rules.excludes;
  const goal = {
    client,
    root,
    directory,
    excludes,
    deletesExcluded,
    takedowns: await notices.lookupBelow(target),
  };
  mkdirSync(directory, { recursive: true });
  const caches = cachesOutside(directory, options.cacheDirectory);
  // A new notice may cover any unchanged file, and an old one may cover it in another tree.
  const selection = sha256Text(
    JSON.stringify([filter, deletesExcluded, notices.root && [notices.root, target]]),
  );
  const onBusy = (): never => refuseBusy(directory);
  const ownership = {
    clears: options.delete === true ? "empty" : "nothing",
    respectsOuter: true,
    onBusy,
  } as const;
  const record = caches === undefined ? undefined : new CopyRecord(caches, directory, selection);
  const lock = await record?.lock(onBusy);
  try {
    const last = lock && record?.read();
    const { result, state } = await withDestination(directory, ownership, (destination) => {
      record?.save(undefined);
      const index = caches === undefined ? undefined : new CopyIndex(caches, directory);
      const run = { ...goal, scratch: destination.scratch, destination, index, last, rules };
      return planAndApply(run, options).finally(() => index?.close());
    });
    record?.save(lock && state);
    return result;
  } finally {
    await lock?.release();
  }
}

function refuseBusy(directory: string): never {
  throw new ExportError(
    "DESTINATION_BUSY",
    `another download is writing ${directory}, or a directory above or below it; stop it, or wait until it ends`,
  );
}

async function planAndApply(
  run: Run,
  options: CopyOptions,
): Promise<{ readonly result: CopyResult; readonly state: CopyState | undefined }> {
  const { client, destination, root } = run;
  const changes = options.check === "none" ? await planChanges(run, options) : undefined;
  const plan = changes ?? (await planAll(run, options));
  const trusted = changes && run.last;
  try {
    const distinguishesNames = destination.abilities.has("names");
    if (!distinguishesNames) refuseCollisions(plan.collisions);
    options.signal?.throwIfAborted();
    checkFilter(run, plan, options);
    const deleteRest =
      options.delete === true ? await removeObstacles(run, { plan, trusted }, options) : undefined;
    const index = changes ? undefined : run.index;
    const written = await applyPlan(client, plan, {
      destination,
      index,
      onBytes: progressOf(plan.bytes, options),
    });
    deleteRest?.();
    const { onWarning = (message) => process.emitWarning(message) } = options;
    for (const warning of destination.leftOut.take(run.directory)) onWarning(warning);
    destination.discard({ keepsPartial: false });
    const result = { ...written, ...report(plan, options), isPartial: changes !== undefined };
    const hasExtraneous = !deleteRest && (result.extraneous > 0 || trusted?.hasExtraneous === true);
    // A plan of only the changes would miss a name that collides with an unchanged one.
    return { result, state: distinguishesNames ? { root, hasExtraneous } : undefined };
  } finally {
    plan.close();
  }
}

/** Returns a callback for finished bytes, which throws once the signal is aborted. */
export function progressOf(
  totalBytes: number,
  { signal, onProgress }: CopyOptions,
): (done: number) => void {
  return (done) => {
    signal?.throwIfAborted();
    onProgress?.(done, totalBytes);
  };
}

/** Returns the directory for the records, unless it is in the copy, where the tree could replace or delete them. */
function cachesOutside(directory: string, caches: string | undefined): string | undefined {
  return caches === undefined || isWithin(caches, directory) ? undefined : caches;
}

async function planAll(run: Run, { check, onWarning }: CopyOptions): Promise<CopyPlan> {
  const scratches: string[] = [];
  const plan = await planWholeCopy(run, {
    // The index is renewed even if it is not believed.
    index: check === "content" ? undefined : run.index,
    onUnreadable: (path) =>
      onWarning?.(`ignored, since its name is not UTF-8: ${JSON.stringify(path)}`),
    onScratch: (scratch) => scratches.push(scratch),
  });
  if (!(await isAnyInUse(scratches.filter((scratch) => scratch !== run.scratch)))) return plan;
  plan.close();
  return refuseBusy(run.directory);
}

/** Plans only the changes since the last run. Returns `undefined`, and says why, if they are not known. */
async function planChanges(run: Run, options: CopyOptions): Promise<CopyPlan | undefined> {
  const { last } = run;
  const giveUp = (reason: string): undefined =>
    void options.onWarning?.(`checking the whole copy, since ${reason}`);
  if (last === undefined)
    return giveUp("no complete earlier run is on record for its current state");
  if (last.hasExtraneous && options.delete === true)
    return giveUp("an earlier run kept files that are not in the tree");
  try {
    return await planCopyChanges(run, last.root);
  } catch (error) {
    if (!(error instanceof NoHonestServerError)) throw error;
    return giveUp("no server has its earlier version");
  }
}

/** Checks the filter against every local file that would be lost. Throws USAGE. */
function checkFilter(
  { rules, excludes, destination }: Run,
  plan: CopyPlan,
  options: CopyOptions,
): void {
  if (excludes === undefined) return;
  let isAnyLost = false;
  for (const paths of [
    replacedFiles(plan, destination.directory),
    options.delete ? plan.extraneous : [],
  ])
    for (const path of paths) {
      rules.refuseSlip(path);
      isAnyLost = true;
    }
  if (isAnyLost) rules.warnOfUnmatched();
}

/** Deletes the extraneous files that cannot wait, and returns how to delete the others. Throws TOO_MANY_DELETIONS. */
async function removeObstacles(
  { client, destination: { directory, abilities } }: Run,
  { plan, trusted }: { readonly plan: CopyPlan; readonly trusted: CopyState | undefined },
  { maxDelete: share = defaultMaxDelete }: CopyOptions,
): Promise<() => void> {
  const deleted = plan.extraneous.length;
  const total =
    trusted === undefined
      ? plan.localFiles
      : await countLeaves(client, trusted.root, filesNeededToDelete(deleted, share));
  refuseMassDeletion(deleted, { total, where: directory.root, share });
  const obstacles = findObstacles(plan, { directory, abilities });
  for (const path of obstacles) directory.remove(path);
  const mayBeFuse = process.platform === "linux" && obstacles.size > 0 && plan.bytes > 0;
  if (mayBeFuse && !abilities.has("names")) await sleep(nameCacheMs);
  return () => {
    for (const path of plan.extraneous) if (!obstacles.has(path)) directory.remove(path);
  };
}

function report(
  { extraneous, withheld }: CopyPlan,
  { onExtraneous, onWithheld }: CopyOptions,
): Pick<CopyResult, "extraneous" | "withheld"> {
  for (const file of withheld) onWithheld?.(file);
  for (const path of onExtraneous ? extraneous : []) onExtraneous?.(path);
  return { extraneous: extraneous.length, withheld: withheld.length };
}
