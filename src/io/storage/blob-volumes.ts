import { randomUUID } from "node:crypto";
import { mkdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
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

  /** Reads the ids, or creates them. On a full disk that has to wait for a later start. */
  static async open(directory: string, state: StateStore): Promise<BlobVolumes> {
    const pinned = new Map<string, PinnedPath>();
    for (const path of parts.map((part) => join(directory, part))) {
      await mkdir(path, { recursive: true, mode: 0o700 });
      pinned.set(path, new PinnedPath(path));
    }
    const ids: string[] = [];
    try {
      for (const path of parts.map((part) => join(directory, part, idName))) {
        ids.push(
          (await unlessAbsent(path, () => readFile(path, "utf8"))) ?? (await createId(path)),
        );
        // A directory may be emptied, and a new one may get the inode of the old one.
        pinned.set(path, new PinnedPath(path));
      }
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
    const before = state.get(idsKey);
    const now = Buffer.from(ids.join());
    if (ids.length === parts.length && (before === undefined || !now.equals(before))) {
      state.write([[idsKey, now]], before === undefined ? [] : [[changedKey, new Uint8Array(1)]]);
      await state.flushed();
    }
    return new BlobVolumes(state, pinned);
  }

  /** Whether a volume was replaced, or has returned. It may have files that the index lacks, also erased ones. */
  get hasChanged(): boolean {
    return this.#state.get(changedKey) !== undefined;
  }

  forgetChange(): void {
    this.#state.write([[changedKey, undefined]]);
  }

  /** Why content must be neither written nor given up now: a directory is not the one that was opened. */
  get fault(): DiskFullError | undefined {
    for (const [path, pinned] of this.#pinned)
      if (!pinned.isUnchanged)
        return new DiskFullError(
          `the volume with ${path} is gone, replaced or unreadable; its operator must mount it again, or restart the host`,
        );
    return undefined;
  }

  /** Throws {@link fault}. */
  verify(): void {
    const { fault } = this;
    if (fault !== undefined) throw fault;
  }
}

async function createId(path: string): Promise<string> {
  const id = `${randomUUID()}\n`;
  await replaceFile(path, id);
  return id;
}

/** Removes the ids, for a release that does not know them. */
export async function removeVolumeIds(directory: string): Promise<void> {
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
