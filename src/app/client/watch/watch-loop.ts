// Decides when `smalti serve --watch` publishes.

import { setTimeout as sleep } from "node:timers/promises";
import { hasCode } from "../../../core/base/index.ts";
import type { Warn } from "../changes/index.ts";
import type { ChangedPaths, DirectoryWatcher } from "./directory-watcher.ts";
import type { Publication } from "./guarded-publisher.ts";
import type { UnfinishedFiles } from "./unfinished-files.ts";

const pollMs = 250;
/** So many publications of the same paths in immediate succession may be caused by their own output. */
const echoesMax = 2;
/** Pauses between full scans, which find the changes that cause no event, as on NFS. */
const rescanMs = { watched: 600_000, unwatched: 10_000, failed: 10_000 };
/** A pause is at least this many times as long as the last full scan took. */
const pausePerScan = 10;

interface WatchOptions {
  readonly publish: (publication: Publication) => Promise<void>;
  readonly files: UnfinishedFiles;
  /** A directory is published once it has not changed for this long. */
  readonly quietMs: number;
  /** Called for a publication that will be repeated. */
  readonly onFailure: (error: unknown) => Promise<void>;
  readonly warn: Warn;
  /** Whether the first publication succeeded. */
  readonly isPublished: boolean;
  /** The targets of links are not watched. */
  readonly followsLinks: boolean;
}

/** Returns when a directory that keeps changing is published without its unfinished files, by the monotonic clock. */
export const busyDeadlineMs = (quietMs: number): number =>
  performance.now() + Math.max(300_000, 2 * quietMs);

/** Publishes changes forever. It reports a failure and retries, while the host serves the last published state. */
export async function publishOnChange(
  watcher: DirectoryWatcher,
  options: WatchOptions,
): Promise<never> {
  const { isPublished, followsLinks, warn } = options;
  let failures = isPublished ? 0 : 1;
  let scan = { endedMs: performance.now(), tookMs: 0 };
  const echoes = new EchoCounter();
  let hasWarned = false;
  for (;;) {
    const { problem } = watcher;
    if (problem !== undefined && !hasWarned)
      warn(`warning: cannot watch every directory (${problem}); scanning periodically instead`);
    hasWarned = problem !== undefined;
    const pauseMs = rescanPauseMs(failures, hasWarned || followsLinks);
    const isImmediate = await untilChanged(
      watcher,
      options,
      scan.endedMs + Math.max(pauseMs, pausePerScan * scan.tookMs),
    );
    const deadlineMs = busyDeadlineMs(options.quietMs);
    await untilQuiet(watcher, options.quietMs, deadlineMs);
    const changed = watcher.take();
    const startedMs = performance.now();
    const paths = failures > 0 ? "all" : changed;
    const isQuiet = echoes.count(changed, isImmediate) >= echoesMax;
    failures = await tryPublish(options, { paths, deadlineMs, isQuiet }, failures);
    if (paths === "all")
      scan = { endedMs: performance.now(), tookMs: performance.now() - startedMs };
  }
}

function rescanPauseMs(failures: number, missesEvents: boolean): number {
  if (failures > 0) return Math.min(rescanMs.watched, rescanMs.failed * 2 ** (failures - 1));
  return missesEvents ? rescanMs.unwatched : rescanMs.watched;
}

/** Waits for a change, or for the time of a full scan. Returns whether that took less than a second. */
async function untilChanged(
  watcher: DirectoryWatcher,
  { files }: WatchOptions,
  rescanAtMs: number,
): Promise<boolean> {
  for (let polls = 0; ; polls++, await sleep(pollMs)) {
    const needsScan =
      performance.now() >= rescanAtMs || (polls % 8 === 0 && (await files.releaseFinished()));
    if (needsScan) await watcher.restart();
    if (needsScan || (await watcher.poll())) return polls * pollMs < 1000;
  }
}

/** Waits until the directory has not changed for a while. */
export async function untilQuiet(
  watcher: DirectoryWatcher,
  quietMs: number,
  deadlineMs: number,
): Promise<void> {
  for (let endMs = performance.now() + quietMs; performance.now() < Math.min(endMs, deadlineMs);) {
    await sleep(pollMs);
    if (await watcher.poll()) endMs = performance.now() + quietMs;
  }
}

/** Another program may append this one's output to a file in the directory. Printing nothing ends that loop. */
class EchoCounter {
  #last = "";
  #count = 0;

  count(changed: ChangedPaths, isImmediate: boolean): number {
    const key = changed === "all" || changed.size > 4 ? "" : [...changed].sort().join("\n");
    this.#count = isImmediate && key !== "" && key === this.#last ? this.#count + 1 : 0;
    this.#last = key;
    return this.#count;
  }
}

/** Returns the number of failures in a row. A pause needs no backoff: it waits for the operator. */
async function tryPublish(
  { publish, onFailure }: WatchOptions,
  publication: Publication,
  failures: number,
): Promise<number> {
  try {
    await publish(publication);
    return 0;
  } catch (error) {
    await onFailure(error);
    return hasCode(error, "WATCH_PAUSED") ? 1 : failures + 1;
  }
}
