import { posix } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Comparison, ImportHooks } from "../changes/index.ts";
import { directoriesAbove, ignoreFileName } from "../local/index.ts";
import { PathSet } from "../publish/index.ts";
import type { ChangedPaths } from "./directory-watcher.ts";
import type { TreeGuard } from "./tree-guard.ts";
import type { UnfinishedFiles } from "./unfinished-files.ts";

const pollMs = 500;

interface PublisherDeps {
  readonly files: UnfinishedFiles;
  readonly guard: TreeGuard;
  /** Waits until the whole directory is quiet. */
  readonly settle: (deadlineMs: number) => Promise<void>;
  /** Returns the new height, if there is one. */
  readonly publish: (hooks: ImportHooks, isQuiet: boolean) => Promise<number | undefined>;
}

/** What to publish, and how. */
export interface Publication {
  readonly paths: ChangedPaths;
  /** When to stop waiting for unfinished files, by the monotonic clock. */
  readonly deadlineMs: number;
  /** Whether to print no result. */
  readonly isQuiet?: boolean;
}

/** Ends an attempt before anything is sent. */
class NotNowError extends Error {}

/** The gate of every publication of a watcher: it sends only finished files, and undoes no other command's change. */
export async function publishFinished(
  { files, guard, settle, publish }: PublisherDeps,
  { paths: changed, deadlineMs, isQuiet = false }: Publication,
): Promise<void> {
  // After a wait, more files may have changed than the caller knows.
  for (let paths = changed; ; paths = "all") {
    await guard.load();
    await files.findOwnFiles();
    let unfinished: readonly string[] = [];
    const startedMs = Date.now();
    // A scan may find a deletion that caused no event, and so has not had its quiet time.
    const hasDeletions = paths === "all" && performance.now() < deadlineMs;
    const hooks: ImportHooks = {
      defers: files.defers,
      changedPaths: async (_, root) =>
        paths === "all" || !guard.knows(root) ? undefined : toPathSet(paths),
      onCompared: async (comparison) => {
        await guard.check(comparison);
        const [first] = comparison.differences;
        if (first !== undefined)
          unfinished = await files.among(inputsOf(comparison, hasDeletions), startedMs);
        if (first === undefined || unfinished.length > 0) throw new NotNowError();
      },
    };
    const height = await publish(hooks, isQuiet).catch((error: unknown) => {
      if (!(error instanceof NotNowError)) throw error;
      return undefined;
    });
    if (unfinished.length > 0) await awaitFiles(files, unfinished, deadlineMs);
    else if (height === undefined || (await guard.onPublished(height))) return;
    await settle(deadlineMs);
  }
}

async function awaitFiles(
  files: UnfinishedFiles,
  paths: readonly string[],
  deadlineMs: number,
): Promise<void> {
  let left = paths;
  await sleep(pollMs);
  while (performance.now() < deadlineMs) {
    left = await files.among(left);
    if (left.length === 0) return;
    await sleep(pollMs);
  }
  files.postpone(left);
}

/** Yields what decided an update: its files, their ignore files, and optionally the directories above deleted ones. */
function* inputsOf({ differences }: Comparison, hasDeletions: boolean): Generator<string> {
  let previous: readonly string[] = [];
  for (const { path, after } of differences) {
    const above = ["", ...directoriesAbove(path)];
    const shared = above.map((directory) => posix.join(directory, ignoreFileName));
    if (after === undefined && hasDeletions)
      shared.push(...above.map((directory) => `${directory}/`));
    yield* shared.filter((input) => !previous.includes(input));
    previous = shared;
    if (after?.kind === "file") yield path;
  }
}

function toPathSet(paths: Iterable<string>): PathSet {
  const set = new PathSet();
  for (const path of paths) set.add(path);
  return set;
}
