import { rm } from "node:fs/promises";
import { join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { nodeFiles, openGuard } from "../../../io/files/index.ts";
import {
  type BlobStore,
  type FileSystem,
  type StateStore,
  StorageError,
} from "../../../io/ports/index.ts";
import {
  type BlobStoreOptions,
  openBlobStore,
  openRecordLog,
  openStateStore,
} from "../../../io/storage/index.ts";
import { EpochTrail, trailName } from "./epochs/epoch-trail.ts";
import { durableEnd, failedMarker, HostStore, type StoreParts } from "./host-store.ts";
import { copiesName } from "./log/certificate-copies.ts";

/** How the parts of a data directory are opened and removed. */
export interface HostStoreParts {
  /** Directory of the host's keys. What must outlive the data is there too. Default: the data directory. */
  readonly keysDirectory?: string;
  readonly files: FileSystem;
  readonly openState: (directory: string) => Promise<StateStore>;
  readonly openBlobs: (directory: string, state: StateStore) => Promise<BlobStore>;
  readonly removeAll: (path: string) => Promise<void>;
}

const onThisMachine: HostStoreParts = {
  files: nodeFiles,
  openState: openStateStore,
  openBlobs: (directory, state) => openBlobStore(directory, state),
  removeAll: (path) => rm(path, { recursive: true, force: true }),
};

/** Returns the disk of this machine, with these options for the blob store. */
export function diskWith(options: BlobStoreOptions): HostStoreParts {
  return {
    ...onThisMachine,
    openBlobs: (directory, state) => openBlobStore(directory, state, options),
  };
}

/** An open store, and whether its guard accounts for everything that was signed. */
interface OpenedStore {
  readonly store: HostStore;
  readonly isGuardWhole: boolean;
}

/** Opens a host's data directory. `isGuardWhole` is false if the guard was missing, damaged or incomplete. */
export async function openHostStore(
  directory: string,
  on: HostStoreParts = onThisMachine,
  guardName: (state: StateStore) => string = () => "guard",
): Promise<OpenedStore> {
  try {
    return await open(directory, on, guardName);
  } catch (error) {
    throw storageErrorOf(error, directory);
  }
}

/**
 * Turns a refusal by the operating system into an error for the operator. Anything else is a bug and stays as it is.
 */
export function storageErrorOf(error: unknown, directory: string): unknown {
  // A write that was cut short is a refusal too, though the call itself succeeded.
  const isRefused = (of: Error): boolean =>
    "syscall" in of || (of instanceof CodedError && of.code === "ENOSPC");
  if (!(error instanceof Error) || !isRefused(error)) return error;
  const why = `cannot open ${directory}: ${error.message}; repair the disk or its permissions and start again`;
  return new StorageError("STORAGE_OPEN_FAILED", why, { cause: error });
}

async function open(
  directory: string,
  on: HostStoreParts,
  guardName: (state: StateStore) => string,
): Promise<OpenedStore> {
  const { files, keysDirectory = directory } = on;
  await files.mkdir(directory);
  const stateDirectory = join(directory, "state");
  // Without its log the state proves nothing, and its positions would point to records that are yet to be written.
  const isLogThere = (await files.readdir(join(directory, "log")).catch(() => [])).length > 0;
  if (!isLogThere)
    for (const name of [trailName, copiesName, "state"]) await on.removeAll(join(directory, name));
  const state = await on.openState(stateDirectory);
  const opened: { close(): Promise<void> }[] = [state];
  try {
    const trail = new EpochTrail(files, directory);
    const durable = await durableEnd(state, trail);
    const log = await openRecordLog({ directory: join(directory, "log"), durable, files });
    opened.unshift(log);
    const blobs = await on.openBlobs(join(directory, "blobs"), state);
    opened.unshift(blobs);
    const parts = { directory, keysDirectory, files, state, blobs, log, trail };
    return await openWithGuard(parts, guardName(state));
  } catch (error) {
    // Node 26 ends a process that forgets an open file. The first error is the one to tell.
    for (const one of opened) await one.close().catch(() => undefined);
    throw error;
  }
}

/** Opens the same disk for another epoch, with the guard of that epoch. `before` must not be used afterwards. */
export async function reopenHostStore(
  before: HostStore,
  guardName: (state: StateStore) => string,
): Promise<OpenedStore> {
  const parts = await before.release();
  return openWithGuard(parts, guardName(parts.state));
}

/** Opens the guard, and the store on its open parts. */
async function openWithGuard(parts: StoreParts, guardName: string): Promise<OpenedStore> {
  const { directory, files } = parts;
  const isMarked = (await files.readdir(directory)).includes(failedMarker);
  const { guard: guardFile, row, isWhole } = await openGuard(join(directory, guardName), files);
  const checkpoint = { size: row.checkpointSize, root: row.checkpointRoot };
  const store = new HostStore({
    ...parts,
    guardFile,
    guard: { place: row.round, checkpoint },
    isMarked,
  });
  return { store, isGuardWhole: isWhole };
}
