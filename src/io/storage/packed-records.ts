import { limits } from "../../core/base/index.ts";
import type { LogRecord } from "../ports/index.ts";
import { packedType } from "./blob-location.ts";
import { checksum, headBytes, type LogSegment, readFully } from "./record-reader.ts";

const recordBytesMax = headBytes + limits.packedBlobBytesMax;
const windowBytes = 1 << 20;

/**
 * Yields the undamaged records of a pack between two offsets. The length in a damaged record may be wrong too, so it
 * resynchronises by trying every byte as the start of the next record. Unlike the records of the write-ahead log,
 * packed blobs do not depend on earlier ones.
 */
export async function* packedRecords(
  read: (into: Buffer, offset: number) => Promise<void>,
  { start, end }: Readonly<Record<"start" | "end", number>>,
): AsyncGenerator<{ readonly offset: number; readonly bytes: Buffer }, undefined> {
  let window = Buffer.alloc(0);
  let windowOffset = start;
  for (let offset = start; offset < end;) {
    if (Math.min(end, offset + recordBytesMax) > windowOffset + window.length) {
      window = Buffer.allocUnsafe(Math.min(windowBytes, end - offset));
      windowOffset = offset;
      await read(window, offset);
    }
    const bytes = blobAt(window, offset - windowOffset);
    if (bytes === undefined) offset++;
    else {
      yield { offset, bytes: Buffer.from(bytes) };
      offset += headBytes + bytes.length;
    }
  }
}

/** Yields the {@link packedRecords} of a pack on the disk. */
export async function* scanPack(
  segment: LogSegment,
  start: number,
  end: number,
): AsyncGenerator<LogRecord> {
  const read = (into: Buffer, offset: number): Promise<void> => readFully(segment, into, offset);
  for await (const { offset, bytes } of packedRecords(read, { start, end }))
    yield { position: { segment: segment.number, offset }, type: packedType, bytes };
}

/** Returns the blob of the undamaged record at an offset; `undefined` if none begins there. */
function blobAt(window: Buffer, offset: number): Buffer | undefined {
  const start = offset + headBytes;
  if (start > window.length || window[offset + 4] !== packedType) return undefined;
  const length = window.readUInt32BE(offset);
  if (length > limits.packedBlobBytesMax || start + length > window.length) return undefined;
  const bytes = window.subarray(start, start + length);
  return window.readUInt32BE(offset + 5) === checksum(packedType, bytes) ? bytes : undefined;
}
