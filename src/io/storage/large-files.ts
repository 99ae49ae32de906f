import { constants } from "node:fs";
import { open, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { type Digest, isDigest, limits } from "../../core/base/index.ts";
import { syncDirectory } from "../files/index.ts";
import { BlobError } from "../ports/index.ts";
import {
  areRight,
  type BlobFile,
  checksumBytes,
  readOutboard,
  Sums,
  stretchBytes,
  sumsOfPrefix,
  writeOutboard,
} from "./checksums.ts";
import type { ColdCache } from "./cold-cache.ts";
import { lengthOf, RecipeFile } from "./recipe.ts";

const chunk = limits.blobChunkBytes;

/**
 * Reads blobs that are too large to be packed, each a file of its own or a recipe. Another file has the CRC-32 of each
 * chunk. They protect against bit rot: every piece is verified before it is handed out.
 */
export class LargeFiles {
  readonly #directory: string;
  readonly #cold: ColdCache | undefined;
  /**
   * Blobs whose checksum files are being computed again. Bound: blobs that are being read while their lost checksum
   * files are made again.
   */
  readonly #summing = new Map<Digest, Promise<void>>();

  constructor(directory: string, cold: ColdCache | undefined) {
    this.#directory = directory;
    this.#cold = cold;
  }

  path(digest: Digest): string {
    return join(this.#directory, largeName(digest));
  }

  outboardPath(digest: Digest): string {
    return `${this.path(digest)}.chunks`;
  }

  /** The blobs that have files, whether they are in the index or not, and whether each is a recipe. */
  async all(): Promise<ReadonlyMap<Digest, boolean>> {
    const found = new Map<Digest, boolean>();
    for (const name of await readdir(join(this.#directory, "large"))) {
      const digest = name.replace(/\.recipe$/, "");
      if (isDigest(digest)) found.set(digest, digest !== name);
    }
    return found;
  }

  /** Whether the files have the content of their name. If so, it writes the checksums again. */
  async verify(digest: Digest): Promise<boolean> {
    const size = await this.size(digest);
    if (size === undefined) return false;
    const file = await this.open(digest);
    const sums = await sumsOfPrefix(file, size)
      .catch(unlessLoss)
      .finally(() => file.close());
    if (sums?.digest() !== digest) return false;
    await writeOutboard(this.outboardPath(digest), sums);
    return true;
  }

  hasChecksums(digest: Digest): Promise<boolean> {
    return stat(this.outboardPath(digest)).then(Boolean, unlessLoss).then(Boolean);
  }

  syncNames(): Promise<void> {
    return syncDirectory(join(this.#directory, "large"));
  }

  /** Size by the files; `undefined` for a damaged recipe. */
  async size(digest: Digest): Promise<number | undefined> {
    const recipe = await this.recipe(digest).catch(unlessLoss);
    await recipe?.close();
    if (recipe !== undefined) return lengthOf(recipe.extents);
    return (await stat(this.path(digest)).catch(unlessLoss))?.size;
  }

  /** Opens the recipe of a blob, if it has one. Throws BLOB_CORRUPT. */
  recipe(digest: Digest): Promise<RecipeFile | undefined> {
    return RecipeFile.open(digest, this.path(digest)).catch((error: unknown) => {
      if (error instanceof BlobError) throw error;
      return unlessLoss(error);
    });
  }

  /** Opens the content of a blob. If the disk lost it, it comes from the bucket. */
  async open(digest: Digest): Promise<BlobFile> {
    const whole = (): Promise<BlobFile> =>
      open(this.path(digest), constants.O_RDONLY | constants.O_NOFOLLOW);
    const found = (await whole().catch(unlessLoss)) ?? (await this.recipe(digest));
    if (found !== undefined) return found;
    // Or its recipe was written out just now.
    await this.#cold?.dig(largeName(digest));
    return whole();
  }

  /** Reads the checksum file of a blob. If the disk lost it, computes it again from the copy in the bucket. */
  async #outboard(digest: Digest, size: number): Promise<Buffer> {
    const path = this.outboardPath(digest);
    const found = await readOutboard(digest, path, size).catch((error: unknown) => {
      if (this.#cold === undefined) throw error;
      return unlessLoss(error);
    });
    if (found !== undefined) return found;
    const summing =
      this.#summing.get(digest) ??
      this.#sumAgain(digest).finally(() => this.#summing.delete(digest));
    this.#summing.set(digest, summing);
    await summing;
    return readOutboard(digest, path, size);
  }

  async #sumAgain(digest: Digest): Promise<void> {
    const sums = new Sums();
    for await (const piece of this.#cold?.read(largeName(digest)) ?? []) sums.update(piece);
    if (sums.digest() !== digest)
      throw new BlobError("BLOB_CORRUPT", digest, `the bucket does not have blob ${digest}`);
    await writeOutboard(this.outboardPath(digest), sums);
  }

  /** Returns the checksums of the chunks. Throws like {@link stream}. */
  async sums(
    digest: Digest,
    size: number,
  ): Promise<{ readonly chunkBytes: number; readonly sums: Uint8Array }> {
    const outboard = await this.#outboard(digest, size);
    return { chunkBytes: chunk, sums: outboard.subarray(0, -checksumBytes) };
  }

  /**
   * Reads bytes `start` to `end` (exclusive) in verified pieces, each in a buffer from `roomFor`. Throws
   * {@link BlobError}, and errors of the disk.
   */
  async *stream(
    { digest, size }: { readonly digest: Digest; readonly size: number },
    {
      start,
      end,
      stretchBytes: asked = 0,
    }: { readonly start: number; readonly end: number; readonly stretchBytes?: number },
    roomFor: (bytes: number) => Buffer = Buffer.allocUnsafe,
  ): AsyncGenerator<Uint8Array> {
    const path = this.path(digest);
    const stretch = asked === 0 ? stretchBytes : Math.max(chunk, asked - (asked % chunk));
    const checksums = await this.#outboard(digest, size);
    let file = await this.open(digest);
    const isRightAgain = async (
      [from, to]: readonly [number, number],
      isRight: () => Promise<boolean>,
    ): Promise<boolean> => {
      // A recipe may have been written out meanwhile, and its base freed.
      if (file instanceof RecipeFile) {
        const stale = file;
        file = await this.open(digest);
        await stale.close();
        if (await isRight()) return true;
      }
      const range = { start: from, end: to };
      return (await this.#cold?.bring(largeName(digest), range)) === true && isRight();
    };
    try {
      for (let at = start - (start % chunk); at < end; at += stretch) {
        const wanted = Math.min(stretch, size - at, Math.ceil((end - at) / chunk) * chunk);
        const buffer = roomFor(wanted);
        const isRight = async (): Promise<boolean> => {
          const { bytesRead } = await file.read(buffer, 0, wanted, at);
          return bytesRead === wanted && areRight(buffer, checksums, at / chunk);
        };
        if (!(await isRight()) && !(await isRightAgain([at, at + wanted], isRight)))
          throw new BlobError("BLOB_CORRUPT", digest, `${path} is damaged near byte ${at}`);
        yield buffer.subarray(Math.max(0, start - at), Math.min(wanted, end - at));
      }
    } finally {
      await file.close();
    }
  }
}

/** Returns the name of a blob's file within the directory. */
export function largeName(digest: Digest): string {
  return `large/${digest}`;
}

/** Returns an allocator that reuses `count` buffers in turn. With two, one can be filled while the other is used. */
export function roomsInTurn(count: 1 | 2): (bytes: number) => Buffer {
  const rooms: Buffer[] = [];
  let turn = 0;
  return (bytes) => {
    turn = (turn + 1) % count;
    let room = rooms[turn];
    if (room === undefined || room.length < bytes) {
      room = Buffer.allocUnsafe(bytes);
      rooms[turn] = room;
    }
    return room.subarray(0, bytes);
  };
}

/** Rethrows an error, unless it proves that a file is missing or damaged. */
export function unlessLoss(error: unknown): undefined {
  const code = error instanceof Error && "code" in error ? error.code : undefined;
  if (code === "ENOENT" || code === "EIO" || code === "BLOB_CORRUPT") return undefined;
  throw error;
}
