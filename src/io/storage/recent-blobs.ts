import { LRUCache } from "lru-cache";
import type { Digest } from "../../core/base/index.ts";
import { detachView } from "../../core/base/index.ts";

/** Memory overhead of an entry, in bytes. */
const entryBytes = 512;

/** A cache of small blobs that were read and verified. While one is here, damage to it on the disk goes unnoticed. */
export class RecentBlobs {
  readonly #blobs: LRUCache<Digest, Uint8Array>;

  /** Holds up to `bytesMax` bytes in total, and no blob larger than `blobBytesMax`. */
  constructor(bytesMax: number = 16 * 1024 * 1024, blobBytesMax: number = 64 * 1024) {
    this.#blobs = new LRUCache({
      maxSize: bytesMax,
      maxEntrySize: blobBytesMax + entryBytes,
      sizeCalculation: ({ length }) => length + entryBytes,
    });
  }

  get(digest: Digest): Uint8Array | undefined {
    return this.#blobs.get(digest);
  }

  delete(digest: Digest): void {
    this.#blobs.delete(digest);
  }

  set(digest: Digest, bytes: Uint8Array): void {
    this.#blobs.set(digest, detachView(bytes));
  }
}
