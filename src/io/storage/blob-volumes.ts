import { randomUUID } from "node:crypto";
import { mkdir, readFile, rm, truncate } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import {
  isOutOfSpace,
  listIfPresent,
  PinnedPath,
  replaceFile,
  unlessAbsent,
} from "../files/index.ts";
import { DiskFullError, type StateStore, StorageError } from "../ports/index.ts";
import { isSegmentName } from "./pack-directory.ts";
import { segmentName } from "./record-log.ts";

/** The directories with content. Each may be a mount point, and has a file with a random id. `large` gets it first. */
const parts = ["large", "packs"] as const;
const idName = ".volume";
/** State-store keys: the ids at the last start, and a flag that is set until erasures are repeated. */
const idsKey = "meta/volumes";
const changedKey = "meta/volumes-changed";

/** Tells whether the directories of a blob store are still those that its index describes. */
export class BlobVolumes {
  readonly #state: StateStore;
  /** The directories and their id files. Bound: twice `parts`. */
  readonly #pinned: ReadonlyMap<string, PinnedPath>;

  private constructor(state: StateStore, pinned: ReadonlyMap<string, PinnedPath>) {
    this.#state = state;
    this.#pinned = pinned;
  }

  /** Compares the ids with those that the index knows. */
  static async open(directory: string, state: StateStore): Promise<BlobVolumes> {
    const pinned = new Map<string, PinnedPath>();
    for (const path of parts.map((part) => join(directory, part))) {
      await mkdir(path, { recursive: true, mode: 0o700 });
      pinned.set(path, new PinnedPath(path));
    }
    const files = parts.map((part) => join(directory, part, idName));
    const before = state.get(idsKey);
    if (before === undefined || !Buffer.from((await readIds(files)).join()).equals(before))
      await renewIds(files, state);
    // A directory may be emptied, and a new one may get the inode of the old one.
    for (const path of files)
      await unlessAbsent(path, async () => pinned.set(path, new PinnedPath(path)));
    return new BlobVolumes(state, pinned);
  }

  /** Whether a volume or the index was replaced, or has returned. There may be files that the index lacks, also erased ones. */
  get hasChanged(): boolean {
    return this.#state.get(changedKey) !== undefined;
  }

  forgetChange(): void {
    this.#state.write([[changedKey, undefined]]);
  }

  /** The first directory that is not the one that was opened. */
  get gone(): string | undefined {
    for (const [path, pinned] of this.#pinned)
      if (!pinned.isUnchanged) return basename(path) === idName ? dirname(path) : path;
    return undefined;
  }

  /** Why content must be neither written nor given up now. */
  get fault(): DiskFullError | undefined {
    const { gone } = this;
    if (gone === undefined) return undefined;
    return new DiskFullError(
      `the volume with ${gone} is gone, emptied, replaced or unreadable; its operator must run: smalti check`,
    );
  }

  /** Throws {@link fault}. */
  verify(): void {
    const { fault } = this;
    if (fault !== undefined) throw fault;
  }
}

async function readIds(files: readonly string[]): Promise<readonly (string | undefined)[]> {
  const ids: (string | undefined)[] = [];
  for (const path of files) ids.push(await unlessAbsent(path, () => readFile(path, "utf8")));
  return ids;
}

/** Pairs the volumes with this index, so that any other index notices. On a full disk they are paired with none. */
async function renewIds(files: readonly string[], state: StateStore): Promise<void> {
  if (state.get(idsKey) !== undefined) state.write([[changedKey, new Uint8Array(1)]]);
  try {
    for (const path of files) await replaceFile(path, `${randomUUID()}\n`);
  } catch (error) {
    if (!isOutOfSpace(error)) throw error;
    for (const path of files) await unlessAbsent(path, () => truncate(path));
    return state.write([[idsKey, Buffer.from("unpaired")]]);
  }
  state.write([[idsKey, Buffer.from((await readIds(files)).join())]]);
  await state.flushed();
}

/** Removes the ids, for a release that does not know them. */
export async function removeVolumeIds(directory: string, state: StateStore): Promise<void> {
  state.write([[idsKey, undefined]]);
  await state.flushed();
  for (const part of parts.toReversed()) await rm(join(directory, part, idName), { force: true });
}

/** Throws STORAGE_DATA_LOST if a part of a blob store that was open before looks like a mount point without its volume. */
export async function refuseUnmountedBlobs(directory: string): Promise<void> {
  const packs = join(directory, "packs");
  const large = join(directory, "large");
  const names = await listIfPresent(packs);
  if (!names.some(isSegmentName)) throw unmountedError(packs, segmentName(0));
  const isOwn = (name: string): boolean => name === idName || /^[0-9a-f]{2}/.test(name);
  if (names.includes(idName) && !(await listIfPresent(large)).some(isOwn))
    throw unmountedError(large, idName);
}

function unmountedError(directory: string, placeholder: string): StorageError {
  return new StorageError(
    "STORAGE_DATA_LOST",
    `${directory} has no content, and no other writer can restore it. Mount or restore that directory; nothing was changed. If the content is lost, create the empty file ${join(directory, placeholder)}, start the host, and run: smalti fsck --repair`,
  );
}
