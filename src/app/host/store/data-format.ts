import { mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { protocolVersions } from "../../../core/base/index.ts";
import { decode } from "../../../core/codec/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import { listIfPresent, replaceFile, unlessAbsent } from "../../../io/files/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { flattenBlobStore, openStateStore } from "../../../io/storage/index.ts";
import { refuseMissingContent } from "./missing-log.ts";
import { toStorageError } from "./open-store.ts";
import { openExistingState } from "./stopped-data.ts";
import { readMirrorState } from "./stored-state.ts";

/**
 * Format version of the data directories that this program writes. `docs/reference/formats.md` says what each version
 * changed. Each increment needs a new entry in {@link migrations}.
 */
export const dataFormat = 3;

/** The version to which {@link downgradeData} converts. */
const previousFormat = 2;

/** File that holds the format version of the directory. */
const formatFileName = "format";

/** Empties the state of a data directory that is not open. The state's directory may be a link to another disk. */
export async function removeState(directory: string): Promise<void> {
  const state = join(directory, "state");
  for (const name of await readdir(state)) await rm(join(state, name), { recursive: true });
}

/** Entry n migrates a data directory from version n to n + 1. After a crash it runs again. */
const migrations: readonly ((directory: string) => Promise<void>)[] = [
  // The encoding of the state changed. The host rebuilds the state from the write-ahead log.
  removeState,
  // Blobs may be recipes (deltas) from now on. Existing files stay as they are.
  async () => undefined,
  // The blob store moves its large files into shards when it opens. By then the format file keeps earlier releases out.
  // The state store writes new entries to sorted runs, and keeps reading the existing ones.
  async () => undefined,
];

/**
 * Migrates a data directory that another release may have written to the current format, one version at a time. Call it
 * before anything opens the directory. `isFromSplit`: this host's group began with a split. Returns the version that it
 * found. Throws STORAGE_*.
 */
export async function migrateData(
  directory: string,
  { isFromSplit = false }: { readonly isFromSplit?: boolean } = {},
): Promise<number> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const version = await readDataFormat(directory);
    if (version === 0 && isFromSplit)
      throw new StorageError(
        "STORAGE_OLD_FORMAT",
        `${directory} was written by release dfc8607, and this host's group began with a split: this release cannot migrate the state of such a group; keep running dfc8607`,
      );
    for (const migrate of migrations.slice(version)) await migrate(directory);
    const formatFile = join(directory, formatFileName);
    if ((await readFormatFile(formatFile)) !== dataFormat)
      await replaceFile(formatFile, `${dataFormat}\n`);
    return version;
  } catch (error) {
    throw toStorageError(error, directory);
  }
}

/**
 * Converts a data directory that is not open to the format of release 0.2.0, unless it is that old already. The format
 * file changes last, so after a crash earlier releases still refuse the directory. Returns the resulting version. Throws
 * STORAGE_*.
 */
export async function downgradeData(directory: string): Promise<number> {
  try {
    const version = await readDataFormat(directory);
    // Without a format file, the state alone does not tell the later versions apart.
    if (version === 0 || version === previousFormat) return version;
    await refuseMissingContent(directory);
    const state = await openExistingState(directory, openStateStore);
    try {
      const { protocol = protocolVersions.oldest } = readMirrorState(state) ?? {};
      if (protocol > protocolVersions.oldest)
        throw new StorageError(
          "STORAGE_NEWER_FORMAT",
          `the network runs protocol version ${protocol}, which release 0.2.0 lacks; ${directory} is unchanged, and release 0.3.0 needs no conversion up to protocol version 4`,
        );
      await flattenBlobStore(join(directory, "blobs"), state);
      await state.dissolveRuns();
    } finally {
      await state.close();
    }
    await replaceFile(join(directory, formatFileName), `${previousFormat}\n`);
    return previousFormat;
  } catch (error) {
    throw toStorageError(error, directory);
  }
}

/** Returns the version of a data directory. Throws STORAGE_NEWER_FORMAT, STORAGE_STATE_CORRUPT. */
export async function readDataFormat(directory: string): Promise<number> {
  const recorded = await readFormatFile(join(directory, formatFileName));
  if (recorded !== undefined && recorded > dataFormat)
    throw new StorageError(
      "STORAGE_NEWER_FORMAT",
      `${directory} was written by a newer release of smalti (format ${recorded}; this one reads up to ${dataFormat}): install that release again`,
    );
  // The first two releases have no format file. After a downgrade to the first, the file exists but the state has
  // version 0.
  const stateVersion = await stateFormat(directory);
  return stateVersion === 0 ? 0 : (recorded ?? stateVersion ?? dataFormat);
}

/** Returns the version in the format file; `undefined` if the file is missing. */
async function readFormatFile(path: string): Promise<number | undefined> {
  const text = await unlessAbsent(path, () => readFile(path, "utf8"));
  if (text === undefined) return undefined;
  const version = /^(\d{1,9})\n$/.exec(text)?.[1];
  if (version !== undefined) return Number(version);
  throw new StorageError(
    "STORAGE_STATE_CORRUPT",
    `${path} is damaged: it should contain a format version; remove the file, and start again`,
  );
}

/** Number of fields of the replicated state before version 1. The sixth field was a number. */
const version0FieldCount = 13;

/** Returns the version of the state in a directory; `undefined` if it has none. */
async function stateFormat(directory: string): Promise<0 | 1 | undefined> {
  const path = join(directory, "state");
  if (!(await listIfPresent(path)).includes("data.mdb")) return undefined;
  const store = await openStateStore(path);
  try {
    const state = store.get(stateKeys.mirror);
    const decoded = state && decode(state, state.length);
    const fields = decoded?.ok === true && Array.isArray(decoded.value) ? decoded.value : [];
    return fields.length === version0FieldCount && typeof fields[5] === "number" ? 0 : 1;
  } finally {
    await store.close();
  }
}
