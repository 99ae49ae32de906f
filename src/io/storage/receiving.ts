import type { FileHandle } from "node:fs/promises";
import type { Digest } from "../../core/base/index.ts";
import { isOutOfSpace, writeFully } from "../files/index.ts";
import { BlobError, DiskFullError, type PartialBlob, StorageError } from "../ports/index.ts";
import type { BlobHasher } from "./checksums.ts";

/** On a slow link, a block is written after this many milliseconds, full or not: others read the file as it grows. */
const bufferedMsMax = 200;

/**
 * Writes the content in large blocks. Returns the offset of its end. If the source fails, it still writes what arrived.
 */
export async function writeReceived(
  handle: FileHandle,
  target: {
    readonly blob: PartialBlob;
    readonly sums: BlobHasher;
    readonly buffer: Buffer;
  },
  content: AsyncIterable<Uint8Array>,
): Promise<number> {
  const { digest, size, offset } = target.blob;
  const buffer = target.buffer.subarray(0, Math.max(0, size - offset));
  let position = offset;
  let buffered = 0;
  let flushedMs = performance.now();
  const flush = async (): Promise<void> => {
    const block = buffer.subarray(0, buffered);
    [buffered, flushedMs] = [0, performance.now()];
    target.sums.update(block);
    await writeFully(handle, [block], position - block.length);
  };
  try {
    for await (const piece of tagSourceErrors(content)) {
      if (position + piece.length > size) {
        const message = `the source sent more than the ${size} bytes of blob ${digest}`;
        throw new BlobError("BLOB_CORRUPT", digest, message);
      }
      for (let copied = 0; copied < piece.length; ) {
        const slice = piece.subarray(copied, copied + buffer.length - buffered);
        buffer.set(slice, buffered);
        [position, buffered, copied] = [
          position + slice.length,
          buffered + slice.length,
          copied + slice.length,
        ];
        if (buffered === buffer.length) await flush();
      }
      if (performance.now() - flushedMs > bufferedMsMax) await flush();
    }
  } finally {
    // The received bytes are written after a failure too, so that the next attempt can resume there.
    await flush();
  }
  return position;
}

/** Marks an error of the content's source. Without it, a socket error would look like a disk error. */
class SourceError extends Error {}

/** Passes the content on, and wraps its errors in {@link SourceError}. */
export async function* tagSourceErrors(
  content: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  try {
    yield* content;
  } catch (cause) {
    throw new SourceError("the source failed", { cause });
  }
}

/** Turns a disk error into DISK_FULL or STORAGE_WRITE_FAILED. Returns an error of the source unwrapped. */
export function toWriteError(digest: Digest, error: unknown): unknown {
  if (error instanceof SourceError) return error.cause;
  if (error instanceof BlobError || !isDiskError(error)) return error;
  if (isOutOfSpace(error))
    return new DiskFullError(`the disk is full: cannot write blob ${digest}`, { cause: error });
  const message = `cannot write blob ${digest}: ${String(error)}`;
  return new StorageError("STORAGE_WRITE_FAILED", message, { cause: error });
}

function isDiskError(error: unknown): boolean {
  return error instanceof Error && "code" in error && "syscall" in error;
}
