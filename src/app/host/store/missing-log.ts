import { stat } from "node:fs/promises";
import { join } from "node:path";
import { shellQuote } from "../../../core/base/index.ts";
import { listIfPresent } from "../../../io/files/index.ts";
import { type FileSystem, type StateStore, StorageError } from "../../../io/ports/index.ts";
import { refuseUnmountedBlobs } from "../../../io/storage/index.ts";
import { trailDirectoryName } from "./epochs/epoch-trail.ts";
import { logKeys } from "./keys.ts";
import { copiesDirectoryName } from "./log/certificate-copies.ts";

interface MissingLogDeps {
  readonly files: FileSystem;
  readonly isIrreplaceable?: boolean;
  readonly openState: () => Promise<StateStore>;
}

const isSegment = (name: string): boolean => name.endsWith(".log");

/** Whether a data directory has a write-ahead log with records. A start that was refused leaves an empty one. */
export async function hasLog(directory: string): Promise<boolean> {
  const log = join(directory, "log");
  for (const name of (await listIfPresent(log)).filter(isSegment))
    if ((await stat(join(log, name))).size > 0) return true;
  return false;
}

/**
 * For a host whose content no other one can restore: throws STORAGE_DATA_LOST if it has run before, and a volume with
 * content or registers seems to be absent. The evidence is the write-ahead log, since the state may be absent too.
 */
export async function refuseMissingContent(directory: string): Promise<void> {
  if (!(await hasLog(directory))) return;
  await refuseUnmountedBlobs(join(directory, "blobs"));
  await refuseMissingRegisters(directory);
}

/** The file `registers-GROUP` shows that there was a store in `registers/GROUP`. */
async function refuseMissingRegisters(directory: string): Promise<void> {
  for (const marker of await listIfPresent(directory)) {
    if (!/^registers-[0-9a-f]{16}$/.test(marker)) continue;
    const store = join(directory, marker.replace("-", "/"));
    const names = (await listIfPresent(store)).filter((name) => name !== "lock.mdb");
    const isEmpty =
      `${names}` === "data.mdb"
        ? (await stat(join(store, "data.mdb"))).size === 0
        : names.length === 0;
    if (isEmpty) throw missingRegistersError(store);
  }
}

/** The error for a store of registers that no other host can restore. */
export function missingRegistersError(store: string): StorageError {
  return new StorageError(
    "STORAGE_DATA_LOST",
    `${store} lacks the registers that this host last served. Mount or restore that directory. If it is lost, continue with what is there: mkdir -p ${shellQuote(store)}/lost`,
  );
}

/**
 * Returns the directories that refer to a write-ahead log which was removed. They must be moved aside, in this order,
 * before a new log begins. Throws STORAGE_DATA_LOST if the log may be on an unmounted volume, or is the only copy.
 */
export async function orphansOfLog(
  directory: string,
  { files, isIrreplaceable = false, openState }: MissingLogDeps,
): Promise<readonly string[]> {
  const hasSegments = async (path: string): Promise<boolean> =>
    (await listIfPresent(path, files)).some(isSegment);
  const log = join(directory, "log");
  if (await hasSegments(log)) return [];
  const orphans: string[] = [];
  for (const name of [trailDirectoryName, copiesDirectoryName])
    if (await hasSegments(join(directory, name))) orphans.push(join(directory, name));
  const hasState = await hasUsedLog(await openState());
  if (!hasState && orphans.length === 0) return [];
  orphans.push(join(directory, "state"));
  const mayBeUnmounted = hasState && (await files.readdir(directory)).includes("log");
  if (!mayBeUnmounted && !isIrreplaceable) return orphans;
  const otherwise = isIrreplaceable
    ? "Too few other writers exist to recover from them; if it is lost, see: smalti epoch refound --help. To start without ever signing again"
    : "If it is lost, other hosts can supply the data";
  throw new StorageError(
    "STORAGE_DATA_LOST",
    `${log} has no write-ahead log, but this host has run before. Mount or restore that directory; nothing was changed. ${otherwise}: move away ${orphans.join(", ")}`,
  );
}

async function hasUsedLog(state: StateStore): Promise<boolean> {
  try {
    return [logKeys.group, logKeys.logEnd].some((key) => state.get(key) !== undefined);
  } finally {
    await state.close();
  }
}
