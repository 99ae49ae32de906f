import { constants } from "node:fs";
import { open, stat } from "node:fs/promises";
import { type Digest, limits } from "../../core/base/index.ts";
import { BlobError } from "../ports/index.ts";
import { BlockingBudget } from "./blocking-budget.ts";
import {
  type BlobFile,
  BlobHasher,
  checksumBytes,
  hashPrefix,
  ioBytes,
  readChecksumFile,
  readChecksumFileNow,
  writeChecksumFile,
} from "./checksums.ts";
import type { ColdCache } from "./cold-cache.ts";
import { openEagerly } from "./eager-file.ts";
import { LargeDirectory } from "./large-directory.ts";
import { RecipeFile, recipeFiles, totalExtentLength } from "./recipe.ts";
import type { CheckedRead } from "./verified-pieces.ts";
import { verifiedPieces } from "./verified-pieces.ts";

const chunkBytes = limits.blobChunkBytes;

interface IntactCopy {
  readonly hasher: BlobHasher;
  readonly size: number;
}

/**
 * Reads blobs that are too large to be packed. Each is a whole file or a recipe (delta), and a second file has the
 * CRC-32 of each chunk. The checksums protect against bit rot: every piece is verified before it is returned.
 */
export class LargeFiles {
  readonly directory: LargeDirectory;
  readonly blocking: BlockingBudget = new BlockingBudget();
  readonly #cold: ColdCache | undefined;
  /** Running recomputations of lost checksum files. Bound: one per blob that is being read. */
  readonly #recomputing = new Map<Digest, Promise<void>>();

  constructor(directory: string, cold: ColdCache | undefined) {
    this.directory = new LargeDirectory(directory);
    this.#cold = cold;
  }

  path(digest: Digest): string {
    return this.directory.path(digest);
  }

  checksumPath(digest: Digest): string {
    return `${this.path(digest)}.chunks`;
  }

  /** The blobs that are recipes, or still have the base of one, whether they are in the index or not. It lists all files. */
  async *recipes(): AsyncGenerator<Digest> {
    for await (const names of this.directory.list())
      for (const name of names) if (name.endsWith(".base")) yield name.slice(0, 64) as Digest;
  }

  /** Whether a blob's files match its digest. If so, it rewrites the checksum file. */
  async verify(digest: Digest): Promise<boolean> {
    const copy = await this.hashIfIntact(digest);
    if (copy !== undefined) await this.writeChecksums(digest, copy.hasher);
    return copy !== undefined;
  }

  /** Reads a blob's files. Returns `undefined` unless they match its digest. */
  async hashIfIntact(digest: Digest): Promise<IntactCopy | undefined> {
    const size = await this.size(digest);
    const file = size === undefined ? undefined : await this.open(digest).catch(ignoreDataLoss);
    if (size === undefined || file === undefined) return undefined;
    const hasher = await hashPrefix(file, size)
      .catch(ignoreDataLoss)
      .finally(() => file.close());
    return hasher?.digest() === digest ? { hasher, size } : undefined;
  }

  /** Like {@link hashIfIntact}, for the object in the bucket. Throws BucketError. */
  async hashInBucketIfIntact(digest: Digest): Promise<IntactCopy | undefined> {
    const copy = { hasher: new BlobHasher(), size: 0 };
    for await (const piece of this.#cold?.read(largeName(digest)) ?? []) {
      copy.hasher.update(piece);
      copy.size += piece.length;
    }
    return copy.size > 0 && copy.hasher.digest() === digest ? copy : undefined;
  }

  async writeChecksums(digest: Digest, hasher: BlobHasher): Promise<void> {
    await this.directory.prepare(digest);
    await writeChecksumFile(this.checksumPath(digest), hasher);
  }

  /** Whether the checksums confirm that a blob's file is not cut off. */
  async hasSize(blob: { readonly digest: Digest; readonly size: number }): Promise<boolean> {
    const end = this.stream(blob, { start: Math.max(0, blob.size - 1), end: blob.size });
    try {
      for await (const _ of end);
      return true;
    } catch (error) {
      return ignoreDataLoss(error) ?? false;
    }
  }

  /** Whether a blob's file may have holes. A file system that compresses gives the same impression. */
  async isSparse(digest: Digest): Promise<boolean> {
    const stats = await stat(this.path(digest)).catch(ignoreDataLoss);
    return stats !== undefined && 512 * stats.blocks < stats.size;
  }

  /** Whether a blob has a file of its size, or a recipe. The file of an evicted blob is a hole. */
  async isPresent(digest: Digest, size: number): Promise<boolean> {
    const sizeOf = async (path: string): Promise<number | undefined> =>
      (await stat(path).catch(ignoreDataLoss))?.size;
    const path = this.path(digest);
    if ((await sizeOf(path)) === size || (await sizeOf(recipeFiles(path).recipe)) !== undefined)
      return true;
    // A recipe may have been expanded, or the file evicted, just now.
    return (await sizeOf(path)) === size;
  }

  /** Returns a blob's size according to its files; `undefined` for a damaged recipe. */
  async size(digest: Digest): Promise<number | undefined> {
    const recipe = await this.recipe(digest).catch(ignoreDataLoss);
    await recipe?.close();
    if (recipe !== undefined) return totalExtentLength(recipe.extents);
    return (await stat(this.path(digest)).catch(ignoreDataLoss))?.size;
  }

  /** Opens the recipe of a blob, if it has one. Throws BLOB_CORRUPT. */
  recipe(digest: Digest): Promise<RecipeFile | undefined> {
    return RecipeFile.open(digest, this.path(digest)).catch((error: unknown) => {
      if (error instanceof BlobError) throw error;
      return ignoreDataLoss(error);
    });
  }

  /** Opens the content of a blob. If the disk lost it, it comes from the bucket. */
  async open(digest: Digest): Promise<BlobFile> {
    const openWholeFile = (): Promise<BlobFile> =>
      open(this.path(digest), constants.O_RDONLY | constants.O_NOFOLLOW);
    const file = (await openWholeFile().catch(ignoreDataLoss)) ?? (await this.recipe(digest));
    if (file !== undefined) return file;
    // The bucket may have the file, or its recipe may have been expanded just now.
    await this.#cold?.createHole(largeName(digest));
    return openWholeFile();
  }

  /** Reads the checksum file of a blob. If the disk lost it, recomputes it from the copy in the bucket. */
  async #readChecksums(digest: Digest, size: number): Promise<Buffer> {
    const path = this.checksumPath(digest);
    const cached = this.blocking.attempt(() => readChecksumFileNow(path, size));
    if (cached !== undefined) return cached;
    const stored = await readChecksumFile(digest, path, size).catch((error: unknown) => {
      if (this.#cold === undefined) throw error;
      return ignoreDataLoss(error);
    });
    if (stored !== undefined) return stored;
    const recomputing =
      this.#recomputing.get(digest) ??
      this.#recomputeChecksums(digest).finally(() => this.#recomputing.delete(digest));
    this.#recomputing.set(digest, recomputing);
    await recomputing;
    return readChecksumFile(digest, path, size);
  }

  async #recomputeChecksums(digest: Digest): Promise<void> {
    const copy = await this.hashInBucketIfIntact(digest);
    if (copy === undefined)
      throw new BlobError("BLOB_CORRUPT", digest, `the bucket does not have blob ${digest}`);
    await this.writeChecksums(digest, copy.hasher);
  }

  /** Returns the checksums of the chunks. Throws like {@link stream}. */
  async sums(
    digest: Digest,
    size: number,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array }> {
    const checksums = await this.#readChecksums(digest, size);
    return { chunkBytes, sums: checksums.subarray(0, -checksumBytes) };
  }

  /**
   * Reads bytes `start` to `end` (exclusive) in verified pieces, each in a buffer from `allocate`. Throws {@link
   * BlobError}, and disk errors.
   */
  async *stream(
    { digest, size }: { readonly digest: Digest; readonly size: number },
    {
      start,
      end,
      pieceBytes = ioBytes,
      mayBlock = false,
    }: {
      readonly start: number;
      readonly end: number;
      readonly pieceBytes?: number;
      readonly mayBlock?: boolean;
    },
    allocate: (bytes: number) => Buffer = Buffer.allocUnsafe,
  ): AsyncGenerator<Uint8Array> {
    const checksums = await this.#readChecksums(digest, size);
    let file =
      (mayBlock && openEagerly(this.path(digest), this.blocking)) || (await this.open(digest));
    const ahead = this.#cold?.readAhead(largeName(digest), end);
    const read: CheckedRead = async (buffer, offset, isIntact) => {
      ahead?.onRead(offset);
      const attempt = async (): Promise<boolean> =>
        (await file.read(buffer, 0, buffer.length, offset)).bytesRead === buffer.length &&
        isIntact();
      if (await attempt()) return;
      // A recipe may have been expanded in the meantime, and its base evicted.
      if (file instanceof RecipeFile) {
        const stale = file;
        file = await this.open(digest);
        await stale.close();
        if (await attempt()) return;
      }
      ahead?.onMiss(offset);
      const range = { start: offset, end: offset + buffer.length };
      if ((await this.#cold?.whileRestored(largeName(digest), range, attempt)) !== true)
        throw new BlobError(
          "BLOB_CORRUPT",
          digest,
          `${this.path(digest)} is damaged near byte ${offset}`,
        );
    };
    try {
      yield* verifiedPieces({ read, checksums, size }, { start, end, pieceBytes, allocate });
    } finally {
      await file.close();
    }
  }
}

/** Returns the name of a blob's file in a bucket. */
export function largeName(digest: Digest): string {
  return `large/${digest}`;
}

/** Returns an allocator that cycles through `count` buffers. With two, one can be filled while the other is in use. */
export function rotatingBuffers(count: 1 | 2): (bytes: number) => Buffer {
  const buffers: Buffer[] = [];
  let index = 0;
  return (bytes) => {
    index = (index + 1) % count;
    let buffer = buffers[index];
    if (buffer === undefined || buffer.length < bytes) {
      buffer = Buffer.allocUnsafe(bytes);
      buffers[index] = buffer;
    }
    return buffer.subarray(0, bytes);
  };
}

/** Unlike resource exhaustion (EMFILE, ENOMEM). Bound: constant. */
const damageCodes: ReadonlySet<unknown> = new Set([
  ...["ENOENT", "EIO", "ELOOP", "EISDIR", "ENOTDIR", "ESTALE", "EBADMSG"],
  ...["BLOB_CORRUPT", "STORAGE_LOG_CORRUPT"],
]);

/** Whether an error says that a file is missing or damaged. That may pass, so nothing may be deleted because of it. */
export function indicatesDamage(error: unknown): boolean {
  return error instanceof Error && "code" in error && damageCodes.has(error.code);
}

/** Returns `undefined` if the error {@link indicatesDamage}. Rethrows any other error. */
export function ignoreDataLoss(error: unknown): undefined {
  if (!indicatesDamage(error)) throw error;
}
