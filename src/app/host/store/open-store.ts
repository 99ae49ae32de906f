import { rename } from "node:fs/promises";
import { join } from "node:path";
import { hasCode } from "../../../core/base/index.ts";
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
  type StateStoreOptions,
} from "../../../io/storage/index.ts";
import { EpochTrail } from "./epochs/epoch-trail.ts";
import { durableEnd, failedMarker, HostStore, type StoreResources } from "./host-store.ts";
import { hashedSpaces } from "./keys.ts";
import { orphansOfLog, refuseMissingContent } from "./missing-log.ts";

/** The operations that open and move the parts of a data directory. Tests and the simulation replace them. */
export interface StorageBackend {
  /** Directory of the host's keys, and of records that must outlive the data. Default: the data directory. */
  readonly keysDirectory?: string;
  /** Whether no other host can restore this one's data. */
  readonly isIrreplaceable?: boolean;
  readonly files: FileSystem;
  /** For the data without which the host cannot vote. Default: `files`. */
  readonly vitalFiles?: FileSystem;
  readonly openState: (directory: string, options?: StateStoreOptions) => Promise<StateStore>;
  readonly openBlobs: (directory: string, state: StateStore) => Promise<BlobStore>;
  /** Moves a directory out of the way. */
  readonly setAside: (path: string) => Promise<void>;
}

const defaultBackend: StorageBackend = {
  files: nodeFiles,
  openState: openStateStore,
  openBlobs: (directory, state) => openBlobStore(directory, state),
  setAside: (path) => rename(path, `${path}.old-${Date.now()}`),
};

/** Returns the backend for the local disk, with these options for the blob store. */
export function localStorageBackend(options: BlobStoreOptions): StorageBackend {
  return {
    ...defaultBackend,
    openBlobs: (directory, state) => openBlobStore(directory, state, options),
  };
}

/** An open store, and whether its guard accounts for everything that was signed. */
interface OpenedStore {
  readonly store: HostStore;
  readonly isGuardIntact: boolean;
}

/** Opens a host's data directory. `isGuardIntact` is false if the guard was missing, damaged or incomplete. */
export async function openHostStore(
  directory: string,
  backend: StorageBackend = defaultBackend,
  guardName: (state: StateStore) => string = () => "guard",
): Promise<OpenedStore> {
  try {
    return await open(directory, backend, guardName);
  } catch (error) {
    throw toStorageError(error, directory);
  }
}

/**
 * Turns an error of the operating system into an error for the operator. Anything else is a bug, and is returned as it
 * is.
 */
export function toStorageError(error: unknown, directory: string): unknown {
  // A short write counts too, though the system call itself succeeded.
  const isSystemError = (cause: Error): boolean => "syscall" in cause || hasCode(cause, "ENOSPC");
  if (!(error instanceof Error) || !isSystemError(error)) return error;
  const message = `cannot open ${directory}: ${error.message}; mount or repair the disk, or correct its permissions, and start again`;
  return new StorageError("STORAGE_OPEN_FAILED", message, { cause: error });
}

async function open(
  directory: string,
  backend: StorageBackend,
  guardName: (state: StateStore) => string,
): Promise<OpenedStore> {
  const { files: optionalFiles, vitalFiles: files = optionalFiles } = backend;
  const { keysDirectory = directory } = backend;
  await files.mkdir(directory);
  if (backend.isIrreplaceable === true) await refuseMissingContent(directory);
  const openState = (): Promise<StateStore> =>
    backend.openState(join(directory, "state"), { hashedSpaces });
  for (const path of await orphansOfLog(directory, { ...backend, openState }))
    await backend.setAside(path);
  const state = await openState();
  const opened: { close(): Promise<void> }[] = [state];
  try {
    const trail = new EpochTrail(files, directory);
    const durable = await durableEnd(state, trail);
    const log = await openRecordLog({ directory: join(directory, "log"), durable, files });
    opened.unshift(log);
    const blobs = await backend.openBlobs(join(directory, "blobs"), state);
    opened.unshift(blobs);
    const resources = { directory, keysDirectory, files, optionalFiles, state, blobs, log, trail };
    return await openWithGuard(resources, guardName(state));
  } catch (error) {
    // Node 26 terminates a process that leaks an open file. Only the first error is reported.
    for (const resource of opened) await resource.close().catch(() => undefined);
    throw error;
  }
}

/** Opens the same disk for another epoch, with the guard of that epoch. `previous` must not be used afterwards. */
export async function reopenHostStore(
  previous: HostStore,
  guardName: (state: StateStore) => string,
): Promise<OpenedStore> {
  const resources = await previous.release();
  return openWithGuard(resources, guardName(resources.state));
}

/** Opens the guard, and creates the store from it and the open resources. */
async function openWithGuard(resources: StoreResources, guardName: string): Promise<OpenedStore> {
  const { directory, files } = resources;
  const hasFailureMarker = (await files.readdir(directory)).includes(failedMarker);
  const { guard: guardFile, row, isWhole } = await openGuard(join(directory, guardName), files);
  const checkpoint = { size: row.checkpointSize, root: row.checkpointRoot };
  const store = new HostStore({
    ...resources,
    guardFile,
    guard: { signedUpTo: row.round, checkpoint },
    hasFailureMarker,
  });
  return { store, isGuardIntact: isWhole };
}
