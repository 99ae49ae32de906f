import { createHash } from "node:crypto";
import { closeSync, openSync, readSync } from "node:fs";
import { open } from "node:fs/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import { withSpareBuffer } from "../../../io/files/index.ts";
import { ChunkSums } from "../../shared/chunk-sums/index.ts";

const chunkBytes = limits.blobChunkBytes;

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
  await withSpareBuffer(4 * chunkBytes, async (buffer) => {
    for await (const piece of readPieces(file, buffer)) {
      hash.update(piece);
      sums.update(piece);
      size += piece.length;
    }
  });
  return { digest: hash.digest("hex") as Digest, size, sums: sums.list() };
}

let threadBuffer: Buffer | undefined;

/** Like {@link hashFile}, for a thread that has nothing else to do. */
export function hashFileSync(file: string): HashedFile {
  threadBuffer ??= Buffer.allocUnsafeSlow(chunkBytes);
  const [hash, sums, fd] = [createHash("sha256"), new ChunkSums(), openSync(file, "r")];
  try {
    for (let size = 0; ;) {
      const piece = threadBuffer.subarray(0, readSync(fd, threadBuffer));
      if (piece.length === 0)
        return { digest: hash.digest("hex") as Digest, size, sums: sums.list() };
      hash.update(piece);
      sums.update(piece);
      size += piece.length;
    }
  } finally {
    closeSync(fd);
  }
}

/** Returns the SHA-256 of each chunk of these bytes. */
export function hashChunks(bytes: Uint8Array): Uint8Array {
  const sums = new ChunkSums();
  sums.update(bytes);
  return sums.list();
}

/** Like {@link hashFile}, but `hashInWorker` runs {@link hashChunks} in parallel, on shared memory. */
export async function hashFileOnTwoCores(
  file: string,
  hashInWorker: (bytes: Uint8Array) => Promise<Uint8Array>,
): Promise<HashedFile> {
  const hash = createHash("sha256");
  const sums: Uint8Array[] = [];
  let size = 0;
  for await (const piece of readPieces(file, Buffer.from(new SharedArrayBuffer(32 * chunkBytes)))) {
    const chunks = hashInWorker(piece);
    hash.update(piece);
    sums.push(await chunks);
    size += piece.length;
  }
  return { digest: hash.digest("hex") as Digest, size, sums: new Uint8Array(Buffer.concat(sums)) };
}

/**
 * Reads a file in pieces of whole chunks, reusing one buffer. A new buffer for each would keep V8's garbage collector
 * busy.
 */
async function* readPieces(file: string, buffer: Buffer): AsyncGenerator<Uint8Array> {
  const handle = await open(file);
  try {
    for (let filled = 0; ;) {
      const { bytesRead } = await handle.read(buffer, filled, buffer.length - filled, null);
      filled += bytesRead;
      if (bytesRead > 0 && filled < buffer.length) continue;
      if (filled > 0) yield buffer.subarray(0, filled);
      if (bytesRead === 0) return;
      filled = 0;
    }
  } finally {
    await handle.close();
  }
}
