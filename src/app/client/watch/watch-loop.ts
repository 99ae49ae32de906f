// Decides when `smalti serve --watch` publishes.

import { setTimeout as sleep } from "node:timers/promises";
import type { ImportHooks, Warn } from "../changes/index.ts";
import { PathSet } from "../publish/index.ts";
import type { ChangedPaths, DirectoryWatcher } from "./directory-watcher.ts";

/** A directory is published once it has not changed for this long, so that files are complete. */
const quietMs = 1000;
/** A directory that never stops changing is published after this long. */
const busyMsMax = 300_000;
/** Pauses between full scans, which find the changes that cause no event, as on NFS. */
const rescanMs = { watched: 600_000, unwatched: 10_000, failed: 10_000 };
/** A pause is at least this many times as long as the last full scan took. */
const pausePerScan = 10;

interface WatchOptions {
  readonly publish: (hooks: ImportHooks) => Promise<void>;
  /** Called for a publication that will be repeated. */
  readonly onFailure: (error: unknown) => Promise<void>;
  readonly warn: Warn;
  /** Whether the first publication succeeded. */
  readonly isPublished: boolean;
  /** The targets of links are not watched. */
  readonly followsLinks: boolean;
}

/** Publishes changes forever. It reports a failure and retries, while the host serves the last published state. */
export async function publishOnChange(
  watcher: DirectoryWatcher,
  options: WatchOptions,
): Promise<never> {
  const { isPublished, followsLinks, warn } = options;
  let failures = isPublished ? 0 : 1;
  let scan = { endedMs: performance.now(), tookMs: 0 };
  let hasWarned = false;
  for (;;) {
    const { problem } = watcher;
    if (problem !== undefined && !hasWarned)
      warn(`warning: cannot watch every directory (${problem}); scanning periodically instead`);
    hasWarned = problem !== undefined;
    const pauseMs = rescanPauseMs(failures, hasWarned || followsLinks);
    await untilDue(watcher, scan.endedMs + Math.max(pauseMs, pausePerScan * scan.tookMs));
    const changed = watcher.take();
    const startedMs = performance.now();
    const paths = failures > 0 ? "all" : changed;
    failures = (await tryPublish(options, paths)) ? 0 : failures + 1;
    if (paths === "all")
      scan = { endedMs: performance.now(), tookMs: performance.now() - startedMs };
  }
}

function rescanPauseMs(failures: number, missesEvents: boolean): number {
  if (failures > 0) return Math.min(rescanMs.watched, rescanMs.failed * 2 ** (failures - 1));
  return missesEvents ? rescanMs.unwatched : rescanMs.watched;
}

/** Waits for a change or for the time of a full scan, and then until the directory is quiet. */
async function untilDue(watcher: DirectoryWatcher, rescanAtMs: number): Promise<void> {
  while (performance.now() < rescanAtMs && !(await watcher.poll())) await sleep(quietMs / 4);
  if (performance.now() >= rescanAtMs) await watcher.restart();
  const deadlineMs = performance.now() + busyMsMax;
  do await sleep(quietMs);
  while ((await watcher.poll()) && performance.now() < deadlineMs);
}

/** Ends a publication silently. */
class UnchangedError extends Error {}

async function tryPublish(
  { publish, onFailure }: WatchOptions,
  paths: ChangedPaths,
): Promise<boolean> {
  try {
    await publish({
      changedPaths: async () => (paths === "all" ? undefined : toPathSet(paths)),
      onCompared: async ({ differences: [first] }) => {
        if (first === undefined) throw new UnchangedError();
      },
    });
    return true;
  } catch (error) {
    if (error instanceof UnchangedError) return true;
    await onFailure(error);
    return false;
  }
}

function toPathSet(paths: Iterable<string>): PathSet {
  const set = new PathSet();
  for (const path of paths) set.add(path);
  return set;
}
