import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { type Digest, limits } from "../../../../core/base/index.ts";
import { ChunkSums } from "../read/chunk-sums.ts";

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
  for await (const piece of piecesOf(file, Buffer.allocUnsafe(4 * chunk))) {
    hash.update(piece);
    sums.update(piece);
    size += piece.length;
  }
  return { digest: hash.digest("hex") as Digest, size, sums: sums.list() };
}

/** Returns the SHA-256 of each chunk of these bytes. */
export function hashChunks(bytes: Uint8Array): Uint8Array {
  const sums = new ChunkSums();
  sums.update(bytes);
  return sums.list();
}

/** Like {@link hashFile}, but `elsewhere` runs {@link hashChunks} meanwhile, on memory that threads can share. */
export async function hashFileOnTwoCores(
  file: string,
  elsewhere: (bytes: Uint8Array) => Promise<Uint8Array>,
): Promise<HashedFile> {
  const hash = createHash("sha256");
  const sums: Uint8Array[] = [];
  let size = 0;
  for await (const piece of piecesOf(file, Buffer.from(new SharedArrayBuffer(32 * chunk)))) {
    const chunks = elsewhere(piece);
    hash.update(piece);
    sums.push(await chunks);
    size += piece.length;
  }
  return { digest: hash.digest("hex") as Digest, size, sums: new Uint8Array(Buffer.concat(sums)) };
}

/** Reads a file into one buffer, in pieces of whole chunks. New memory for each would make V8 collect again and again. */
async function* piecesOf(file: string, room: Buffer): AsyncGenerator<Uint8Array> {
  const handle = await open(file);
  try {
    for (let filled = 0; ; ) {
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
