import { closeSync, openSync, readSync } from "node:fs";
import { limits } from "../../../core/base/index.ts";
import { type BlobItem, writeItemHeader } from "../../shared/http/index.ts";
import { fileChangedError } from "../local/index.ts";
import { readRange } from "./delta-upload.ts";

/** A blob to send, and the local file with its content. */
export interface LocalItem extends BlobItem {
  readonly file: string;
}

/** Small files are sent together in pieces of this size. */
const pieceBytes = limits.blobChunkBytes;

/**
 * Yields files as the items of a blob stream, in borrowed buffers. Reports their bytes once the consumer has taken
 * them. Throws LOCAL_CHANGED if a file has become shorter.
 */
export async function* encodeItems(
  items: readonly LocalItem[],
  report: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  const buffer = Buffer.allocUnsafe(4 * pieceBytes);
  let end = 0;
  let contentBytes = 0;
  for (const [i, item] of items.entries()) {
    end += writeItemHeader(item, buffer.subarray(end)).length;
    const isSmall = item.start === 0 && item.size <= pieceBytes;
    if (isSmall) {
      if (readStart(item.file, buffer.subarray(end, end + item.size)) < item.size)
        throw fileChangedError(item.file);
      [end, contentBytes] = [end + item.size, contentBytes + item.size];
    }
    if (isSmall && end < pieceBytes && i < items.length - 1) continue;
    yield buffer.subarray(0, end);
    report(contentBytes);
    [end, contentBytes] = [0, 0];
    if (!isSmall) yield* readLarge(item, buffer, report);
  }
}

async function* readLarge(
  { file, start, size }: LocalItem,
  buffer: Buffer,
  report: (bytes: number) => void,
): AsyncGenerator<Uint8Array> {
  let offset = start;
  for await (const piece of readRange(file, { start, end: size }, () => undefined, buffer)) {
    offset += piece.length;
    // The user sees the progress only after each piece.
    for (let at = 0; at < piece.length; at += pieceBytes) {
      yield piece.subarray(at, at + pieceBytes);
      report(Math.min(pieceBytes, piece.length - at));
    }
  }
  if (offset < size) throw fileChangedError(file);
}

/** Fills `buffer` from the start of a file. Returns the number of bytes read, which is less if the file is shorter. */
export function readStart(path: string, buffer: Uint8Array): number {
  const file = openSync(path, "r");
  try {
    for (let length = 0; ;) {
      const read = readSync(file, buffer, length, buffer.length - length, length);
      length += read;
      if (read === 0 || length === buffer.length) return length;
    }
  } finally {
    closeSync(file);
  }
}
