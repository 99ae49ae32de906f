import { createHash } from "node:crypto";
import { limits } from "../../../../core/base/index.ts";

/** Computes the SHA-256 of each chunk of a byte stream. */
export class ChunkSums {
  /** Bound: one call: 32 bytes per chunk of one blob, at most `blobBytesMax` / `blobChunkBytes` chunks. */
  readonly #sums: Buffer[] = [];
  #hash = createHash("sha256");
  #filled = 0;

  update(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; ) {
      const next = Math.min(bytes.length, at + limits.blobChunkBytes - this.#filled);
      this.#hash.update(bytes.subarray(at, next));
      this.#filled += next - at;
      at = next;
      if (this.#filled === limits.blobChunkBytes) this.#close();
    }
  }

  #close(): void {
    this.#sums.push(this.#hash.digest());
    this.#hash = createHash("sha256");
    this.#filled = 0;
  }

  /** Returns the digests, 32 bytes each. Call it once, after the last byte. */
  list(): Uint8Array {
    if (this.#filled > 0) this.#close();
    return new Uint8Array(Buffer.concat(this.#sums));
  }
}
