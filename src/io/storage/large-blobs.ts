import { constants, fstatSync } from "node:fs";
import { type FileHandle, mkdir, open, rename, rm, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import { LRUCache } from "lru-cache";
import type { Digest } from "../../core/base/index.ts";
import {
  ignoreAbsent,
  removeIfPresent,
  unlessAbsent,
  withSpareBuffer,
  writeFully,
} from "../files/index.ts";
import type { SizedBlob } from "../ports/index.ts";
import {
  BlobError,
  type PartialBlob,
  type Splice,
  type StateStore,
  StorageError,
} from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import { type BlobHasher, hashPrefix, ioBytes, writeChecksumFile } from "./checksums.ts";
import type { ColdFiles } from "./cold-files.ts";
import { DiskBudget, type Disposables, type Meter } from "./disk-budget.ts";
import { DraftRecipe, removeRecipe } from "./draft-recipe.ts";
import { LargeFiles, largeName } from "./large-files.ts";
import { LargeJournal } from "./large-journal.ts";
import { type ClientBlob, PartialFiles } from "./partial-files.ts";
import { recoverPrefix, tagSourceErrors, toWriteError, writeReceived } from "./receiving.ts";
import { recipeFiles } from "./recipe.ts";

/** Number of new recipes whose splices are remembered. Other hosts request them within seconds. */
const splicesMax = 1024;

/** Access to the index entry of one blob. */
export interface IndexEntry {
  readonly isStored: () => boolean;
  /** Records that the blob is stored. */
  readonly markStored: () => void;
}

interface ReceivedBlob {
  readonly sums: BlobHasher;
  readonly index: IndexEntry;
  /** Gives the content its final name. */
  readonly commit: () => Promise<void>;
  /** Removes the content instead. */
  readonly discard: () => Promise<void>;
}

const writtenAlready = (digest: Digest): BlobError =>
  new BlobError("BLOB_MISSING", digest, `blob ${digest} is being written already`);

async function writePart(
  path: string,
  offset: number,
  pieces: readonly Uint8Array[],
): Promise<void> {
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;
  const handle = await open(path, flags, 0o600);
  try {
    await writeFully(handle, pieces, offset);
  } finally {
    await handle.close();
  }
}

/** Runs `work` once no other for that blob is `running`. */
async function inTurn(
  running: Map<Digest, Promise<void>>,
  digest: Digest,
  work: () => Promise<void>,
): Promise<void> {
  while (running.has(digest)) await running.get(digest)?.catch(() => undefined);
  const done = work().finally(() => running.delete(digest));
  running.set(digest, done);
  await done;
}

function removeDrafts(directory: string): Promise<void> {
  return removeIfPresent(join(directory, "drafts"));
}

/** Opens the large blobs of a directory. Creates its subdirectories, and moves the files of earlier formats. */
export async function openLargeBlobs(
  directory: string,
  { state, ...deps }: LargeDeps & { readonly state: StateStore },
): Promise<LargeBlobs> {
  await removeDrafts(directory);
  for (const name of ["large", "partial"])
    await mkdir(join(directory, name), { recursive: true, mode: 0o700 });
  const large = new LargeBlobs(directory, new LargeJournal(directory, state), deps);
  await large.journal.open();
  if (large.files.directory.hasFlatFiles) {
    await large.journal.invalidate();
    await large.files.directory.fanOut();
  }
  return large;
}

interface LargeDeps {
  readonly cold: ColdFiles | undefined;
  readonly volumes: BlobVolumes;
}

/** Receives and removes large blobs. The SHA-256 is verified before a blob is stored. */
export class LargeBlobs {
  readonly files: LargeFiles;
  readonly journal: LargeJournal;
  readonly partials: PartialFiles;
  readonly budget: DiskBudget;
  readonly volumes: BlobVolumes;
  /** Maps the digest of each new recipe to the splice from which it was made. The least recently used is dropped. */
  readonly splices: LRUCache<Digest, Splice> = new LRUCache({ max: splicesMax });
  readonly #directory: string;
  readonly #cold: ColdFiles | undefined;
  /** Bound: the parts that this host is fetching. */
  readonly #partWrites = new Set<{ readonly path: string; readonly done: Promise<void> }>();
  /** Blobs that are being moved to their final names. Bound: one per upload or fetch that is being completed. */
  readonly #completing = new Map<Digest, Promise<void>>();
  /** Bound: one each for an erasure, a migration and a proxy. */
  readonly #expanding = new Map<Digest, Promise<void>>();

  constructor(directory: string, journal: LargeJournal, { cold, volumes }: LargeDeps) {
    this.journal = journal;
    this.#directory = directory;
    this.#cold = cold;
    this.files = new LargeFiles(directory, cold?.cache);
    this.partials = new PartialFiles(directory);
    this.volumes = volumes;
    const disposables: Disposables = {
      bytes: async () =>
        (await this.partials.bytes()) + (cold?.target === "s3" ? cold.cache.localBytes : 0),
      dispose: async (bytes = Number.POSITIVE_INFINITY) => {
        await this.partials.dispose();
        // Without the bucket nothing is evicted, and the write is refused for lack of space.
        await cold?.cache.release(bytes).catch(() => undefined);
      },
    };
    this.budget = new DiskBudget(directory, disposables, volumes);
  }

  /** See `BlobStore.putLarge`. */
  async put(
    blob: PartialBlob,
    content: AsyncIterable<Uint8Array>,
    index: IndexEntry,
  ): Promise<boolean> {
    const isTaken =
      blob.mayFork === true && (await this.partials.uploads.isAlive(this.partials.path(blob)));
    const fork = isTaken ? this.partials.unusedFork(blob) : undefined;
    if (fork === undefined)
      return this.#exclusively(blob, content, (incoming) =>
        this.#withRoom(blob, (meter) => this.#receive(blob, meter(incoming), index)),
      );
    return this.#exclusively(fork, content, (incoming) =>
      this.#withRoom({ ...fork, offset: 0 }, async (meter) => {
        if (blob.offset > 0) await this.partials.copy(blob, fork);
        return this.#receive(fork, meter(incoming), index);
      }).finally(() => rm(this.partials.path(fork), { force: true })),
    );
  }

  /** Reserves what a partial file lacks. One that cannot be completed is removed, to make room for others; so is one on which the disk has failed. */
  async #withRoom<T>(blob: PartialBlob, write: (meter: Meter) => Promise<T>): Promise<T> {
    try {
      const lacking = Math.max(0, blob.size - this.partials.allocatedBytes(blob));
      // A file system may compress, or allocate later.
      const bytes = Math.min(lacking, blob.size - blob.offset);
      const file = this.partials.path(blob);
      const need = { bytes, file, hasPriority: this.budget.hasPriority(blob.digest) };
      return await this.budget.reserve(need, write);
    } catch (cause) {
      const error = toWriteError(blob.digest, cause);
      if (error instanceof StorageError) await rm(this.partials.path(blob), { force: true });
      throw cause;
    }
  }

  /** Runs an upload while nothing else writes the same client's partial file. */
  async #exclusively<T>(
    blob: ClientBlob,
    content: AsyncIterable<Uint8Array>,
    receive: (incoming: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const { digest } = blob;
    const path = this.partials.path(blob);
    const incoming = await this.partials.uploads.begin(path, content);
    if (incoming === undefined) throw writtenAlready(digest);
    try {
      // A part that is written after the file was hashed would change the stored blob.
      const parts = [...this.#partWrites].filter((write) => write.path === path);
      await Promise.allSettled(parts.map(({ done }) => done));
      return await receive(incoming);
    } catch (error) {
      throw toWriteError(digest, error);
    } finally {
      this.partials.uploads.end(path);
    }
  }

  /** See `BlobStore.putRecipe`. */
  putRecipe(
    blob: Omit<PartialBlob, "offset"> & { readonly splice: Splice },
    middle: AsyncIterable<Uint8Array>,
    index: IndexEntry,
  ): Promise<boolean | undefined> {
    return this.#exclusively(blob, middle, async (incoming) => {
      const drafts = join(this.#directory, "drafts");
      this.volumes.verify();
      await mkdir(drafts, { recursive: true, mode: 0o700 });
      const file = await this.files.open(blob.splice.digest).catch(() => undefined);
      if (file === undefined) return undefined;
      const before = { path: this.files.path(blob.splice.digest), file };
      let draft: DraftRecipe | undefined;
      try {
        const path = join(drafts, basename(this.partials.path(blob)));
        draft = await DraftRecipe.begin({ ...blob, before, path });
        return draft && (await this.#receiveRecipe(blob, { draft, index }, incoming));
      } finally {
        await file.close();
        await draft?.discard();
      }
    });
  }

  async #receiveRecipe(
    blob: Omit<PartialBlob, "offset"> & { readonly splice: Splice },
    { draft, index }: { readonly draft: DraftRecipe; readonly index: IndexEntry },
    middle: AsyncIterable<Uint8Array>,
  ): Promise<boolean> {
    const need = { bytes: draft.literalBytes, hasPriority: false };
    const sums = await this.budget.reserve(need, (meter) =>
      draft.write(tagSourceErrors(meter(middle))),
    );
    if (sums === undefined) return false;
    const commit = async (): Promise<void> => {
      // A damaged whole file of this blob would take precedence over the recipe.
      await rm(this.files.path(blob.digest), { force: true });
      await draft.moveTo(this.files.path(blob.digest));
      await this.files.directory.sync([blob.digest]);
      // Other hosts find copies themselves, so that no host passes on a claim that it cannot bound.
      if (blob.splice.copies === undefined) this.splices.set(blob.digest, blob.splice);
    };
    await this.#complete(blob, { sums, index, commit, discard: () => draft.discard() });
    return true;
  }

  /** Expands a recipe into a whole file. Throws like `LargeFiles.stream`, and DISK_FULL, STORAGE_WRITE_FAILED. */
  expandRecipe(blob: SizedBlob, isRemoved: () => boolean): Promise<void> {
    return inTurn(this.#expanding, blob.digest, () => this.#expand(blob, isRemoved));
  }

  async #expand(
    blob: { readonly digest: Digest; readonly size: number },
    isRemoved: () => boolean,
  ): Promise<void> {
    const path = this.files.path(blob.digest);
    const isRecipe = async (): Promise<boolean> =>
      (await stat(path).catch(ignoreAbsent)) === undefined &&
      (await unlessAbsent(recipeFiles(path).recipe, stat)) !== undefined;
    // A whole file takes precedence. Files of a recipe beside it are leftovers, and so is a base alone.
    if (!(await isRecipe()))
      return this.alone(blob.digest, async () => {
        if (!(await isRecipe())) await removeRecipe(path);
      });
    const content = this.files.stream(blob, { start: 0, end: blob.size });
    const index = { isStored: isRemoved, markStored: () => undefined };
    const expanded = { ...blob, offset: 0, by: "recipe" };
    try {
      await this.put(expanded, content, index);
    } finally {
      await this.partials.remove(expanded);
    }
  }

  /** Removes drafts that a failure left behind. None may be in use. */
  removeDrafts(): Promise<void> {
    return removeDrafts(this.#directory);
  }

  /** See `BlobStore.putPart`. */
  async putPart(blob: PartialBlob, pieces: readonly Uint8Array[]): Promise<void> {
    const path = this.partials.path(blob);
    if (this.partials.uploads.has(path)) throw writtenAlready(blob.digest);
    this.partials.onPart(blob);
    const done = this.#withRoom({ ...blob, offset: 0 }, () => writePart(path, blob.offset, pieces));
    const write = { path, done };
    this.#partWrites.add(write);
    try {
      await write.done;
    } catch (error) {
      throw toWriteError(blob.digest, error);
    } finally {
      this.#partWrites.delete(write);
    }
  }

  /** See `BlobStore.readPart`. */
  async readPart(
    blob: ClientBlob,
    start: number,
    buffer: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW;
    const handle = await open(this.partials.path(blob), flags).catch(ignoreAbsent);
    if (handle === undefined) return undefined;
    try {
      const { bytesRead } = await handle.read(buffer, 0, buffer.length, start);
      return buffer.subarray(0, bytesRead);
    } finally {
      await handle.close();
    }
  }

  async #receive(
    blob: PartialBlob,
    content: AsyncIterable<Uint8Array>,
    index: IndexEntry,
  ): Promise<boolean> {
    const { digest, size, offset } = blob;
    const path = this.partials.path(blob);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
    const handle = await open(path, flags, 0o600);
    try {
      // An earlier transfer may have declared a larger size. Bytes beyond this size would be hashed, and then
      // truncated.
      const { size: fileBytes } = fstatSync(handle.fd);
      const storedBytes = Math.min(size, fileBytes);
      if (offset > storedBytes) {
        const message = `only ${storedBytes} bytes of blob ${digest} are stored, so the transfer cannot resume at byte ${offset}`;
        throw new BlobError("BLOB_MISSING", digest, message);
      }
      const sums = await (this.partials.beginSyncs(blob) || blob.isAdopted
        ? hashPrefix(handle, offset)
        : recoverPrefix(handle, blob));
      const end = await withSpareBuffer(2 * ioBytes, (buffer) =>
        writeReceived(handle, { blob, sums, buffer }, content),
      );
      if (end < size) return false;
      if (fileBytes > size) await handle.truncate(size);
      const commit = (): Promise<void> => this.#commitFile(blob, handle);
      await this.#complete(blob, { sums, index, commit, discard: () => rm(path, { force: true }) });
      return true;
    } finally {
      await handle.close();
    }
  }

  /** Verifies complete content and stores it. Everything is durable before the index names the blob. */
  async #complete(
    { digest, size }: Pick<PartialBlob, "digest" | "size">,
    { sums, index, commit, discard }: ReceivedBlob,
  ): Promise<void> {
    if (sums.digest() !== digest) {
      await discard();
      const message = `the ${size} bytes received do not match the digest of blob ${digest}`;
      throw new BlobError("BLOB_CORRUPT", digest, message);
    }
    // Another transfer of the same blob may have ended at the same moment.
    await this.alone(digest, async () => {
      // The entry stays as it is, since it may name a pack.
      if (index.isStored()) return discard();
      this.volumes.verify();
      // A file that is not in the index is damaged or incomplete, so it is replaced.
      await this.files.directory.prepare(digest);
      // The two syncs run at once, and both end before a failure is reported.
      const checksums = writeChecksumFile(this.files.checksumPath(digest), sums);
      const steps = [this.journal.begin(digest), checksums];
      await Promise.allSettled(steps);
      await Promise.all(steps);
      await commit();
      index.markStored();
      this.journal.finish(digest);
      this.#cold?.notifyStored(largeName(digest));
    });
  }

  /** Changes the files of a blob while nothing else does. */
  alone(digest: Digest, change: () => Promise<void>): Promise<void> {
    return inTurn(this.#completing, digest, change);
  }

  async #commitFile(blob: PartialBlob, handle: FileHandle): Promise<void> {
    const path = this.files.path(blob.digest);
    await handle.sync();
    await rename(this.partials.path(blob), path);
    await this.files.directory.sync([blob.digest]);
    await removeRecipe(path);
  }

  /** Removes the files of a blob. Streams that have begun can still finish. */
  async remove(digest: Digest): Promise<void> {
    // The blob is being stored again.
    if (this.#completing.has(digest)) return;
    this.#cold?.scheduleDeletion(largeName(digest));
    await this.#cold?.cache.idle(largeName(digest));
    if (this.#completing.has(digest)) return;
    await removeRecipe(this.files.path(digest));
    for (const path of [this.files.path(digest), this.files.checksumPath(digest)])
      await rm(path, { force: true });
  }
}
