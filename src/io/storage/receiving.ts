import type { FileHandle } from "node:fs/promises";
import type { Digest } from "../../core/base/index.ts";
import { writeWhole } from "../files/index.ts";
import { BlobError, type PartialBlob, StorageError } from "../ports/index.ts";
import { type Sums, stretchBytes } from "./checksums.ts";

/** Writes the content in large stretches. Returns the offset of its end. If the content fails, writes what arrived. */
export async function writeAll(
  handle: FileHandle,
  into: {
    readonly blob: PartialBlob;
    readonly sums: Sums;
  },
  content: AsyncIterable<Uint8Array>,
): Promise<number> {
  const { digest, size, offset } = into.blob;
  const room = Buffer.allocUnsafe(Math.max(0, Math.min(stretchBytes, size - offset)));
  let [at, waiting] = [offset, 0];
  const flush = async (): Promise<void> => {
    const stretch = room.subarray(0, waiting);
    waiting = 0;
    into.sums.update(stretch);
    await writeWhole(handle, [stretch], at - stretch.length);
  };
  try {
    for await (const piece of apart(content)) {
      if (at + piece.length > size) {
        const why = `the source sent more than the ${size} bytes of blob ${digest}`;
        throw new BlobError("BLOB_CORRUPT", digest, why);
      }
      for (let done = 0; done < piece.length; ) {
        const some = piece.subarray(done, done + room.length - waiting);
        room.set(some, waiting);
        [at, waiting, done] = [at + some.length, waiting + some.length, done + some.length];
        if (waiting === room.length) await flush();
      }
    }
  } finally {
    // After a failure too, the received bytes are written: the next attempt continues there.
    await flush();
  }
  return at;
}

/** Marks an error of the content's source. Without it, a socket error would look like one of the disk. */
class SourceError extends Error {}

/** Passes the content on, and wraps its errors in {@link SourceError}. */
export async function* apart(content: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  try {
    yield* content;
  } catch (cause) {
    throw new SourceError("the source failed", { cause });
  }
}

/** Turns an error of the disk into STORAGE_WRITE_FAILED. Returns that of a source as it was. */
export function writeErrorOf(digest: Digest, error: unknown): unknown {
  if (error instanceof SourceError) return error.cause;
  if (error instanceof BlobError || !isDiskError(error)) return error;
  const why = `cannot write blob ${digest}: ${String(error)}`;
  return new StorageError("STORAGE_WRITE_FAILED", why, { cause: error });
}

function isDiskError(error: unknown): boolean {
  return error instanceof Error && "code" in error && "syscall" in error;
}
