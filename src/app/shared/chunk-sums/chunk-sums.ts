import { createHash } from "node:crypto";
import { limits } from "../../../core/base/index.ts";

/** Computes the SHA-256 of each chunk of a byte stream. */
export class ChunkSums {
  /** Bound: 32 bytes per chunk of one blob, which has at most `blobBytesMax` / `blobChunkBytes` chunks. */
  readonly #sums: Buffer[] = [];
  #hash = createHash("sha256");
  #filled = 0;

  update(bytes: Uint8Array): void {
    for (let offset = 0; offset < bytes.length;) {
      const next = Math.min(bytes.length, offset + limits.blobChunkBytes - this.#filled);
      this.#hash.update(bytes.subarray(offset, next));
      this.#filled += next - offset;
      offset = next;
      if (this.#filled === limits.blobChunkBytes) this.#finishChunk();
    }
  }

  #finishChunk(): void {
    this.#sums.push(this.#hash.digest());
    this.#hash = createHash("sha256");
    this.#filled = 0;
  }

  /** Returns the digests, 32 bytes each. Call it once, after the last byte. */
  list(): Uint8Array {
    if (this.#filled > 0) this.#finishChunk();
    return new Uint8Array(Buffer.concat(this.#sums));
  }
}
