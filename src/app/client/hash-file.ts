import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { type Digest, limits } from "../../core/base/index.ts";
import { ChunkSums } from "./chunk-sums.ts";

/** Size and digests of a large file. */
export interface HashedFile {
  readonly digest: Digest;
  /** Bytes read. */
  readonly size: number;
  /** SHA-256 of each chunk, 32 bytes each. */
  readonly sums: Uint8Array;
}

/** Hashes a file in one pass. */
export async function hashFile(file: string): Promise<HashedFile> {
  const hash = createHash("sha256");
  const sums = new ChunkSums();
  // One buffer for all pieces: new memory for each makes V8 collect its whole heap again and again.
  const room = Buffer.allocUnsafe(4 * limits.blobChunkBytes);
  const handle = await open(file);
  try {
    for (let size = 0; ; ) {
      const { bytesRead } = await handle.read(room, 0, room.length, size);
      if (bytesRead === 0) return { digest: hash.digest("hex") as Digest, size, sums: sums.list() };
      hash.update(room.subarray(0, bytesRead));
      sums.update(room.subarray(0, bytesRead));
      size += bytesRead;
    }
  } finally {
    await handle.close();
  }
}
