import { LRUCache } from "lru-cache";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore, PartialBlob } from "../../../io/ports/index.ts";
import { ChunkSums } from "../../shared/chunk-sums/index.ts";
import { partBytes } from "./pieces.ts";

/** Total size of the cached chunk lists, enough for 64 GiB of content, and how long each is cached. */
const listCache = { bytes: 8 * 1024 * 1024, ms: 600_000 };

/**
 * Stores large blobs that arrive sequentially, and computes their chunk lists in the same pass if this host has
 * followers. Followers cannot fetch a part without that list, and rereading the blob is slow while all of them wait.
 */
export class LargeIntake {
  readonly #blobs: Pick<BlobStore, "putLarge">;
  readonly #hasFollowers: () => boolean;
  /** Bound: `listCache`, 8 MiB; the least recently used list is evicted, and each expires after ten minutes. */
  readonly #lists = new LRUCache<Digest, Uint8Array>({
    maxSize: listCache.bytes,
    sizeCalculation: ({ length }) => length,
    ttl: listCache.ms,
    ttlAutopurge: true,
  });

  constructor(blobs: Pick<BlobStore, "putLarge">, hasFollowers: () => boolean) {
    this.#blobs = blobs;
    this.#hasFollowers = hasFollowers;
  }

  /** See `BlobStore.putLarge`. */
  async putLarge(blob: PartialBlob, content: AsyncIterable<Uint8Array>): Promise<boolean> {
    if (blob.offset > 0 || blob.size <= partBytes || !this.#hasFollowers())
      return this.#blobs.putLarge(blob, content);
    const sums = new ChunkSums();
    let hashedBytes = 0;
    async function* hashPieces(): AsyncGenerator<Uint8Array> {
      for await (const piece of content) {
        sums.update(piece);
        hashedBytes += piece.length;
        yield piece;
      }
    }
    const isStored = await this.#blobs.putLarge(blob, hashPieces());
    // The store has verified these bytes only if it consumed all of them: it may have had the blob already.
    if (isStored && hashedBytes === blob.size) this.#lists.set(blob.digest, sums.list());
    return isStored;
  }

  /** Returns the SHA-256 of each chunk of a recently stored blob. */
  chunkList(digest: Digest): Uint8Array | undefined {
    return this.#lists.get(digest);
  }
}
