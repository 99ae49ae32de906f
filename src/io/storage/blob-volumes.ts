import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { mkdir, readFile, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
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

interface Identity {
  readonly id: string;
  readonly directory: PinnedPath;
}

/** Tells whether the directories of a blob store are still those that its index describes. */
export class BlobVolumes {
  readonly #state: StateStore;
  /** By the path of the id file. */
  readonly #ids: ReadonlyMap<string, Identity>;

  private constructor(state: StateStore, ids: ReadonlyMap<string, Identity>) {
    this.#state = state;
    this.#ids = ids;
  }

  /** Reads the ids, or creates them. On a full disk that has to wait for a later start. */
  static async open(directory: string, state: StateStore): Promise<BlobVolumes> {
    const ids = new Map<string, Identity>();
    try {
      for (const part of parts) {
        const path = join(directory, part, idName);
        await mkdir(join(directory, part), { recursive: true, mode: 0o700 });
        const stored = await unlessAbsent(path, () => readFile(path, "utf8"));
        ids.set(path, {
          id: stored ?? (await createId(path)),
          directory: new PinnedPath(dirname(path)),
        });
      }
    } catch (error) {
      if (!isOutOfSpace(error)) throw error;
    }
    const before = state.get(idsKey);
    const now = Buffer.from([...ids.values()].map(({ id }) => id).join());
    if (ids.size === parts.length && (before === undefined || !now.equals(before))) {
      state.write([[idsKey, now]], before === undefined ? [] : [[changedKey, new Uint8Array(1)]]);
      await state.flushed();
    }
    return new BlobVolumes(state, ids);
  }

  /** Whether a volume was replaced, or has returned. It may have files that the index lacks, also erased ones. */
  get hasChanged(): boolean {
    return this.#state.get(changedKey) !== undefined;
  }

  forgetChange(): void {
    this.#state.write([[changedKey, undefined]]);
  }

  /** Why content must be neither written nor given up now: a volume has gone since the start. */
  get fault(): DiskFullError | undefined {
    for (const [path, { id, directory }] of this.#ids) {
      // The inode may change when a volume is mounted again, and the file may be deleted with the content.
      if (directory.isUnchanged || readIfPossible(path) === id) continue;
      return new DiskFullError(
        `the volume with ${dirname(path)} is gone or unreadable; its operator must mount it again, or restart the host`,
      );
    }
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

function readIfPossible(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return undefined;
  }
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
