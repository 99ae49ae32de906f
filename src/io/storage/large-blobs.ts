import { constants } from "node:fs";
import { type FileHandle, mkdir, open, readdir, rename, rm, stat, statfs } from "node:fs/promises";
import { basename, join } from "node:path";
import { LRUCache } from "lru-cache";
import { type Digest, isDigest } from "../../core/base/index.ts";
import { writeWhole } from "../files/index.ts";
import { BlobError, type PartialBlob, type Splice, StorageError } from "../ports/index.ts";
import { type Sums, sumsOfPrefix, writeOutboard } from "./checksums.ts";
import type { ColdFiles } from "./cold-files.ts";
import { DraftRecipe, removeRecipe } from "./draft-recipe.ts";
import { LargeFiles, largeName, unlessLoss } from "./large-files.ts";
import { apart, writeAll, writeErrorOf } from "./receiving.ts";
import { Uploads } from "./uploads.ts";

/** Room on the disk that writing out a recipe leaves to the log and the state, bytes. */
const spareBytes = 256 * 1024 * 1024;
/** Time after which an untouched partial file is abandoned, milliseconds. */
const partialKeptMs = 7 * 86_400_000;
/** Number of new recipes whose splices are remembered. Other hosts ask for them within seconds. */
const splicesMax = 1024;

/** Access to the index entry of one blob. */
export interface IndexEntry {
  readonly isKept: () => boolean;
  /** Records that the blob is stored. */
  readonly kept: () => void;
}

interface Received {
  readonly sums: Sums;
  readonly index: IndexEntry;
  /** Gives the content its final name. */
  readonly keep: () => Promise<void>;
  /** Removes it instead. */
  readonly discard: () => Promise<void>;
}

type Owned = Pick<PartialBlob, "digest"> & { readonly by?: string | undefined };

/** Opens the large blobs of a directory, and creates its subdirectories. */
export async function openLargeBlobs(directory: string, cold?: ColdFiles): Promise<LargeBlobs> {
  await rm(join(directory, "drafts"), { recursive: true, force: true });
  for (const name of ["large", "partial"])
    await mkdir(join(directory, name), { recursive: true, mode: 0o700 });
  const names = new Set(await readdir(join(directory, "large")));
  // A previous process may have ended while it made or removed a recipe, or wrote it out.
  for (const name of names) {
    const digest = name.slice(0, 64);
    const isLeft = names.has(digest) || !names.has(`${digest}.recipe`);
    if (name.endsWith(".new")) await rm(join(directory, "large", name));
    if (name.endsWith(".base") && isLeft) await removeRecipe(join(directory, "large", digest));
  }
  return new LargeBlobs(directory, cold);
}

/** Receives and removes large blobs. The SHA-256 is verified before a blob is stored. */
export class LargeBlobs {
  readonly files: LargeFiles;
  /**
   * Digest of a new recipe → the splice from which it was made. Bound: `splicesMax` (1024); the least recently used is
   * dropped.
   */
  readonly splices: LRUCache<Digest, Splice> = new LRUCache({ max: splicesMax });
  readonly #directory: string;
  readonly #cold: ColdFiles | undefined;
  /** Partial files that {@link put} is writing. */
  readonly #uploads = new Uploads();
  /** Blobs that are being moved to their final names. Bound: one per upload or fetch that is being completed. */
  readonly #completing = new Map<Digest, Promise<void>>();

  constructor(directory: string, cold: ColdFiles | undefined) {
    this.#directory = directory;
    this.#cold = cold;
    this.files = new LargeFiles(directory, cold?.cache);
  }

  #partialPath({ digest, by }: Owned): string {
    return join(this.#directory, "partial", by === undefined ? digest : `${digest}.${by}`);
  }

  async partialSize(blob: Owned): Promise<number> {
    try {
      return (await stat(this.#partialPath(blob))).size;
    } catch {
      return 0;
    }
  }

  /** Removes a client's partial file, unless it is being written. */
  async removePartial(blob: Owned): Promise<void> {
    const path = this.#partialPath(blob);
    if (!this.#uploads.has(path)) await rm(path, { force: true });
  }

  /** Removes partial files that were abandoned, or whose blob is stored. Returns their bytes. */
  async forgetPartials(nowMs: number, isKept: (digest: Digest) => boolean): Promise<number> {
    let bytes = 0;
    for (const name of await readdir(join(this.#directory, "partial"))) {
      const path = join(this.#directory, "partial", name);
      const found = await stat(path).catch(() => undefined);
      if (found === undefined || this.#uploads.has(path)) continue;
      const digest = name.slice(0, 64);
      if (!isDigest(digest)) continue;
      // The blob may have been completed by another client. A file that is not in the index is damaged.
      if (!isKept(digest) && found.mtimeMs > nowMs - partialKeptMs) continue;
      await rm(path, { force: true });
      bytes += found.size;
    }
    return bytes;
  }

  /** See `BlobStore.putLarge`. */
  put(blob: PartialBlob, content: AsyncIterable<Uint8Array>, index: IndexEntry): Promise<boolean> {
    return this.#alone(blob, content, (arriving) => this.#receive(blob, arriving, index));
  }

  /** Runs the only upload of a client's blob. */
  async #alone<T>(
    blob: Owned,
    content: AsyncIterable<Uint8Array>,
    take: (arriving: AsyncIterable<Uint8Array>) => Promise<T>,
  ): Promise<T> {
    const { digest } = blob;
    const path = this.#partialPath(blob);
    const arriving = await this.#uploads.begin(path, content);
    if (arriving === undefined)
      throw new BlobError("BLOB_MISSING", digest, `blob ${digest} is being written already`);
    try {
      return await take(arriving);
    } catch (error) {
      throw writeErrorOf(digest, error);
    } finally {
      this.#uploads.end(path);
    }
  }

  /** See `BlobStore.putRecipe`. */
  putRecipe(
    blob: Omit<PartialBlob, "offset"> & { readonly splice: Splice },
    middle: AsyncIterable<Uint8Array>,
    index: IndexEntry,
  ): Promise<boolean | undefined> {
    return this.#alone(blob, middle, async (arriving) => {
      const drafts = join(this.#directory, "drafts");
      await mkdir(drafts, { recursive: true, mode: 0o700 });
      const file = await this.files.open(blob.splice.digest).catch(() => undefined);
      if (file === undefined) return undefined;
      const before = { path: this.files.path(blob.splice.digest), file };
      let draft: DraftRecipe | undefined;
      try {
        const path = join(drafts, basename(this.#partialPath(blob)));
        draft = await DraftRecipe.begin({ ...blob, before, path });
        return draft && (await this.#receiveRecipe(blob, { draft, index }, arriving));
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
    const sums = await draft.write(apart(middle));
    if (sums === undefined) return false;
    const keep = async (): Promise<void> => {
      // A damaged file of the blob would be read instead.
      await rm(this.files.path(blob.digest), { force: true });
      await draft.moveTo(this.files.path(blob.digest));
      await this.files.syncNames();
      this.splices.set(blob.digest, blob.splice);
    };
    await this.#complete(blob, { sums, index, keep, discard: () => draft.discard() });
    return true;
  }

  /** Gives a blob that is a recipe a file of its own. Throws like `LargeFiles.stream`, and STORAGE_WRITE_FAILED. */
  async writeOut(
    blob: { readonly digest: Digest; readonly size: number },
    isRemoved: () => boolean,
  ): Promise<void> {
    if ((await stat(this.files.path(blob.digest)).catch(unlessLoss)) !== undefined) return;
    const recipe = await this.files.recipe(blob.digest);
    if (recipe === undefined) return;
    await recipe.close();
    const { bavail, bsize } = await statfs(this.#directory);
    if (bavail * bsize < blob.size + spareBytes)
      throw new StorageError(
        "STORAGE_WRITE_FAILED",
        `${this.#directory} has ${bavail * bsize} bytes free, and needs ${blob.size + spareBytes} to write out the recipe of blob ${blob.digest}; free some`,
      );
    const content = this.files.stream(blob, { start: 0, end: blob.size });
    const index = { isKept: isRemoved, kept: () => undefined };
    const whole = { ...blob, offset: 0, by: "recipe" };
    try {
      await this.put(whole, content, index);
    } finally {
      await this.removePartial(whole);
    }
  }

  /** See `BlobStore.putPart`. */
  async putPart(blob: Omit<PartialBlob, "size">, pieces: readonly Uint8Array[]): Promise<void> {
    try {
      const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;
      const handle = await open(this.#partialPath(blob), flags, 0o600);
      try {
        await writeWhole(handle, pieces, blob.offset);
      } finally {
        await handle.close();
      }
    } catch (error) {
      throw writeErrorOf(blob.digest, error);
    }
  }

  /** See `BlobStore.readPart`. */
  async readPart(blob: Owned, start: number, room: Uint8Array): Promise<Uint8Array | undefined> {
    const flags = constants.O_RDONLY | constants.O_NOFOLLOW;
    const handle = await open(this.#partialPath(blob), flags).catch(() => undefined);
    if (handle === undefined) return undefined;
    try {
      const { bytesRead } = await handle.read(room, 0, room.length, start);
      return room.subarray(0, bytesRead);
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
    const path = this.#partialPath(blob);
    const flags = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;
    const handle = await open(path, flags, 0o600);
    try {
      // An earlier transfer may have stated a larger size. Bytes beyond this one would be hashed, and then cut off.
      const present = Math.min(size, (await handle.stat()).size);
      if (offset > present) {
        const why = `only ${present} bytes of blob ${digest} are here, not ${offset}`;
        throw new BlobError("BLOB_MISSING", digest, why);
      }
      const sums = await sumsOfPrefix(handle, offset);
      const at = await writeAll(handle, { blob, sums }, content);
      if (at < size) return false;
      await handle.truncate(size);
      const keep = (): Promise<void> => this.#keep(blob, handle);
      await this.#complete(blob, { sums, index, keep, discard: () => rm(path, { force: true }) });
      return true;
    } finally {
      await handle.close();
    }
  }

  /** Verifies complete content and stores it. Everything is durable before the index names the blob. */
  async #complete(
    { digest, size }: Pick<PartialBlob, "digest" | "size">,
    { sums, index, keep, discard }: Received,
  ): Promise<void> {
    if (sums.digest() !== digest) {
      await discard();
      const why = `the ${size} bytes received are not blob ${digest}`;
      throw new BlobError("BLOB_CORRUPT", digest, why);
    }
    // Another transfer of the same blob may have ended at the same moment.
    while (this.#completing.has(digest)) await this.#completing.get(digest)?.catch(() => undefined);
    const store = async (): Promise<void> => {
      // A file that is not in the index is damaged or incomplete, so it is replaced.
      if (index.isKept()) await discard();
      else await writeOutboard(this.files.outboardPath(digest), sums).then(keep);
      index.kept();
    };
    const storing = store().finally(() => this.#completing.delete(digest));
    this.#completing.set(digest, storing);
    await storing;
  }

  async #keep(blob: PartialBlob, handle: FileHandle): Promise<void> {
    const path = this.files.path(blob.digest);
    await handle.sync();
    await rename(this.#partialPath(blob), path);
    await this.files.syncNames();
    await removeRecipe(path);
    this.#cold?.added();
  }

  /** Removes the files of a blob. Streams that have begun can still finish. */
  async remove(digest: Digest): Promise<void> {
    // The blob is being stored again.
    if (this.#completing.has(digest)) return;
    this.#cold?.forget(largeName(digest));
    await removeRecipe(this.files.path(digest));
    for (const path of [this.files.path(digest), this.files.outboardPath(digest)])
      await rm(path, { force: true });
  }
}
