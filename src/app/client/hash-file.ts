import { createHash, subtle } from "node:crypto";
import { open } from "node:fs/promises";
import { type Digest, limits } from "../../core/base/index.ts";
import { ChunkSums } from "./chunk-sums.ts";

const chunk = limits.blobChunkBytes;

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
  let size = 0;
  for await (const piece of piecesOf(file)) {
    hash.update(piece);
    sums.update(piece);
    size += piece.length;
  }
  return { digest: hash.digest("hex") as Digest, size, sums: sums.list() };
}

/** Like {@link hashFile}, but Node's threads hash the chunks meanwhile. That takes a copy of each, and a second core. */
export async function hashFileOnTwoCores(file: string, signal: AbortSignal): Promise<HashedFile> {
  const hash = createHash("sha256");
  const sums: Buffer[] = [];
  let size = 0;
  for await (const piece of piecesOf(file, signal)) {
    const chunks = Array.from({ length: Math.ceil(piece.length / chunk) }, (_, i) =>
      subtle.digest("SHA-256", piece.subarray(i * chunk, (i + 1) * chunk)),
    );
    hash.update(piece);
    for (const sum of await Promise.all(chunks)) sums.push(Buffer.from(sum));
    size += piece.length;
  }
  return { digest: hash.digest("hex") as Digest, size, sums: new Uint8Array(Buffer.concat(sums)) };
}

/** Reads a file into one buffer, in pieces of whole chunks. New memory for each would make V8 collect again and again. */
async function* piecesOf(file: string, signal?: AbortSignal): AsyncGenerator<Uint8Array> {
  const room = Buffer.allocUnsafe(4 * chunk);
  const handle = await open(file);
  try {
    for (let filled = 0; ; ) {
      signal?.throwIfAborted();
      const { bytesRead } = await handle.read(room, filled, room.length - filled, null);
      filled += bytesRead;
      if (bytesRead > 0 && filled < room.length) continue;
      if (filled > 0) yield room.subarray(0, filled);
      if (bytesRead === 0) return;
      filled = 0;
    }
  } finally {
    await handle.close();
  }
}
