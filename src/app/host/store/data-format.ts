import { lstat, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { decode } from "../../../core/codec/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import { replaceFile } from "../../../io/files/index.ts";
import { StorageError } from "../../../io/ports/index.ts";
import { openStateStore } from "../../../io/storage/index.ts";
import { storageErrorOf } from "./open-store.ts";

/**
 * Version of the files in a data directory, as this program writes them. `docs/reference/formats.md` says what each
 * version changed. Whoever raises it adds a step to {@link steps}.
 */
export const dataFormat = 2;

/** File with the version of the directory. */
const markName = "format";

/** Empties the state of a data directory that is not open. The state's directory may be a link to another disk. */
export async function removeState(directory: string): Promise<void> {
  const state = join(directory, "state");
  for (const name of await readdir(state)) await rm(join(state, name), { recursive: true });
}

/** Brings a data directory from the version of its index to the next one. After a crash it runs again. */
const steps: readonly ((directory: string) => Promise<void>)[] = [
  // The state is another one. The host makes it anew from the log.
  removeState,
  // Blobs may be recipes from now on. What is there stays as it is.
  async () => undefined,
];

/**
 * Brings a data directory that another release may have written to the present format, one version after another. Call
 * it before anything opens the directory. `isFromSplit`: the group of this host began with a split. Returns the version
 * that it found. Throws STORAGE_*.
 */
export async function migrateData(
  directory: string,
  { isFromSplit = false }: { readonly isFromSplit?: boolean } = {},
): Promise<number> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const found = await formatOf(directory);
    if (found === 0 && isFromSplit)
      throw new StorageError(
        "STORAGE_OLD_FORMAT",
        `${directory} is of release dfc8607, and the group of this host began with a split: this release cannot take over the state of such a group; go on with dfc8607`,
      );
    for (const step of steps.slice(found)) await step(directory);
    const mark = join(directory, markName);
    if ((await notedFormat(mark)) !== dataFormat) await replaceFile(mark, `${dataFormat}\n`);
    return found;
  } catch (error) {
    throw storageErrorOf(error, directory);
  }
}

/** Returns the version of a data directory. Throws STORAGE_NEWER_FORMAT, STORAGE_STATE_CORRUPT. */
export async function formatOf(directory: string): Promise<number> {
  const noted = await notedFormat(join(directory, markName));
  if (noted !== undefined && noted > dataFormat)
    throw new StorageError(
      "STORAGE_NEWER_FORMAT",
      `${directory} was written by a newer release of smalti (format ${noted}; this one reads up to ${dataFormat}): install that release again`,
    );
  // The first two releases know no mark. After a downgrade to the first, the mark is there and the state of version 0.
  const ofState = await stateFormat(directory);
  return ofState === 0 ? 0 : (noted ?? ofState ?? dataFormat);
}

/** Returns the noted version; `undefined` if there is no note. */
async function notedFormat(path: string): Promise<number | undefined> {
  const text = await readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return undefined;
    throw error;
  });
  if (text === undefined) return undefined;
  const version = /^(\d{1,9})\n$/.exec(text)?.[1];
  if (version !== undefined) return Number(version);
  throw new StorageError(
    "STORAGE_STATE_CORRUPT",
    `${path} is damaged: it should hold the number of a format; remove the file, and start again`,
  );
}

/** Fields of the replicated state before version 1, of which the sixth was a number. */
const firstStateFields = 13;

/** Returns the version of the state in a directory; `undefined` if it has none. */
async function stateFormat(directory: string): Promise<0 | 1 | undefined> {
  const path = join(directory, "state");
  const isThere = await lstat(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      // Any other error, such as a disk that is not mounted, says nothing about what is there.
      if (error.code === "ENOENT") return false;
      throw error;
    },
  );
  if (!isThere || !(await readdir(path)).includes("data.mdb")) return undefined;
  const store = await openStateStore(path);
  try {
    const state = store.get(stateKeys.mirror);
    const decoded = state && decode(state, state.length);
    const fields = decoded?.ok === true && Array.isArray(decoded.value) ? decoded.value : [];
    return fields.length === firstStateFields && typeof fields[5] === "number" ? 0 : 1;
  } finally {
    await store.close();
  }
}
