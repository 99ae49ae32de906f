import { LRUCache } from "lru-cache";
import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore, PartialBlob } from "../../../io/ports/index.ts";
import { ChunkSums } from "../../client/trees/index.ts";
import { partBytes } from "./pieces.ts";

/** Total size of the remembered lists, enough for 64 GiB of content, and how long each is remembered. */
const kept = { bytes: 8 * 1024 * 1024, ms: 600_000 };

/**
 * Stores large blobs that arrive from start to end, and hashes their chunks on the way if this host has followers. They
 * can fetch no part without that list, and to read the blob again takes long when all of them ask.
 */
export class LargeIntake {
  readonly #blobs: Pick<BlobStore, "putLarge">;
  readonly #hasFollowers: () => boolean;
  /** Bound: `kept`: 8 MiB, the least recently used list is dropped; each is removed after ten minutes. */
  readonly #lists = new LRUCache<Digest, Uint8Array>({
    maxSize: kept.bytes,
    sizeCalculation: ({ length }) => length,
    ttl: kept.ms,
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
    let passed = 0;
    async function* passing(): AsyncGenerator<Uint8Array> {
      for await (const piece of content) {
        sums.update(piece);
        passed += piece.length;
        yield piece;
      }
    }
    const isStored = await this.#blobs.putLarge(blob, passing());
    // The store has verified these bytes only if it took all of them: it may have had the blob already.
    if (isStored && passed === blob.size) this.#lists.set(blob.digest, sums.list());
    return isStored;
  }

  /** Returns the SHA-256 of each chunk of a blob that was stored not long ago. */
  listOf(digest: Digest): Uint8Array | undefined {
    return this.#lists.get(digest);
  }
}
