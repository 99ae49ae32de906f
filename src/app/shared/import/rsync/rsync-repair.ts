// Files that an earlier run has left in the cache may be damaged, although their length and time are right.

import { rm } from "node:fs/promises";
import { join } from "node:path";
import { run, transferHoursMax } from "../command.ts";
import { withRetries } from "../retries.ts";
import {
  connectionFlags,
  isRefusal,
  isTransient,
  listedFiles,
  pathsMax,
  rethrowWithAdvice,
} from "./rsync.ts";

/** Compares files with the source's by their content, and fetches those that differ. Returns whether any may have changed. */
export async function repair(
  url: string,
  directory: string,
  paths: Iterable<string>,
): Promise<boolean> {
  const rest = Iterator.from(paths);
  let isChanged = false;
  let batchSize = pathsMax;
  for (let pending = nextPaths(rest); pending.length > 0;) {
    const attempt = async (): Promise<void> => {
      const batch = pending.slice(0, batchSize);
      const hasChanged = await repairBatch(url, directory, batch).catch((error: unknown) => {
        // A comparison cannot be resumed, but a shorter one may end before its connection does.
        batchSize = Math.ceil(batch.length / 8);
        isChanged = true;
        throw error;
      });
      isChanged ||= hasChanged;
      pending = batch.length < pending.length ? pending.slice(batch.length) : nextPaths(rest);
    };
    await withRetries(attempt, { hasProgressed: () => false });
  }
  return isChanged;
}

/** `take` would close the iterator. */
const nextPaths = (paths: Iterator<string>): string[] =>
  Iterator.from({ next: () => paths.next() })
    .take(pathsMax)
    .toArray();

async function repairBatch(
  url: string,
  directory: string,
  paths: readonly string[],
): Promise<boolean> {
  const { args, input } = listedFiles(url, directory, paths);
  const flags = [...connectionFlags(), "--times", "--out-format=%i", ...args];
  let isChanged = false;
  const onLine = (line: string): void => {
    isChanged ||= !line.startsWith(".");
  };
  const isAccepted = (how: string): Promise<boolean> =>
    run("rsync", [how, ...flags], { input, onLine, isTransient, hoursMax: transferHoursMax }).then(
      () => true,
      (error: unknown) => (isRefusal(String(error)) ? false : rethrowWithAdvice(error)),
    );
  // Many public daemons refuse the first. The second also sends only the blocks that differ.
  if ((await isAccepted("--checksum")) || (await isAccepted("--ignore-times"))) return isChanged;
  for (const path of paths) await rm(join(directory, path), { force: true });
  return true;
}
