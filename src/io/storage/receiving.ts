import type { FileHandle } from "node:fs/promises";
import type { Digest } from "../../core/base/index.ts";
import { isOutOfSpace, writeFully } from "../files/index.ts";
import { BlobError, DiskFullError, type PartialBlob, StorageError } from "../ports/index.ts";
import type { BlobFile, BlobHasher } from "./checksums.ts";
import { hashPrefix } from "./checksums.ts";

/** On a slow link, a block is written after this many milliseconds, full or not: others read the file as it grows. */
const bufferedMsMax = 200;

/** The disk starts on a file after this many bytes. It would otherwise idle, and then delay all other syncs. */
const writebackBytes = 16 * 1024 * 1024;
/** Writes wait once they are this far ahead of the running sync. So only a file's tail can lack a successful one. */
const aheadBytesMax = 3 * writebackBytes;
const unsyncedTailBytes = 2 * aheadBytesMax + writebackBytes;

/** Writes blocks in the background, one at a time. A later call throws their errors. */
class BlockWriter {
  readonly #handle: FileHandle;
  #writing: Promise<unknown> | undefined;
  #syncing: Promise<void> | undefined;
  #unsyncedBytes = 0;
  #hasFailed = false;

  constructor(handle: FileHandle) {
    this.#handle = handle;
  }

  /** Resolves once the previous block is written. */
  async begin(block: Buffer, position: number): Promise<void> {
    await (this.#hasFailed || this.#unsyncedBytes >= aheadBytesMax ? this.settle() : this.#writing);
    this.#writing = writeFully(this.#handle, [block], position);
    this.#writing.catch(() => undefined);
    this.#unsyncedBytes += block.length;
    if (this.#unsyncedBytes < writebackBytes || this.#syncing !== undefined) return;
    this.#unsyncedBytes = 0;
    // A failed sync stays, since the kernel reports an error only once.
    this.#syncing = this.#handle.datasync().then(() => {
      this.#syncing = undefined;
    });
    this.#syncing.catch(() => {
      this.#hasFailed = true;
    });
  }

  async settle(): Promise<void> {
    await this.#writing;
    await this.#syncing;
  }
}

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
  // One half is filled while the other is written.
  const half = target.buffer.length / 2;
  let [buffer, other] = [target.buffer.subarray(0, half), target.buffer.subarray(half)];
  const writer = new BlockWriter(handle);
  let position = offset;
  let buffered = 0;
  let flushedMs = performance.now();
  const flush = async (): Promise<void> => {
    const block = buffer.subarray(0, buffered);
    buffered = 0;
    if (block.length === 0) return;
    target.sums.update(block);
    await writer.begin(block, position - block.length);
    [buffer, other, flushedMs] = [other, buffer, performance.now()];
  };
  try {
    for await (const piece of tagSourceErrors(content)) {
      if (position + piece.length > size) {
        const message = `the source sent more than the ${size} bytes of blob ${digest}`;
        throw new BlobError("BLOB_CORRUPT", digest, message);
      }
      for (let copied = 0; copied < piece.length;) {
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
    await writer.settle();
  }
  return position;
}

/**
 * Hashes what an earlier attempt has stored, and writes again what a failed sync may have covered: the kernel keeps such
 * pages, and takes them for clean. A complete file may have been written in parts, and synced all at once.
 */
export async function recoverPrefix(
  handle: FileHandle,
  { offset: end, size }: PartialBlob,
): Promise<BlobHasher> {
  const syncedBytes = end === size ? 0 : end - unsyncedTailBytes;
  const read: BlobFile["read"] = async (buffer, offset, length, position) => {
    const result = await handle.read(buffer, offset, length, position);
    if (position >= syncedBytes)
      await writeFully(handle, [buffer.subarray(offset, offset + result.bytesRead)], position);
    return result;
  };
  const sums = await hashPrefix({ read }, end);
  if (end > 0) await handle.datasync();
  return sums;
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
