import { limits } from "../../core/base/index.ts";
import { withSpareBuffer } from "../files/index.ts";
import { matchChecksums } from "./checksums.ts";
import { crc32 } from "./crc32.ts";

const chunkBytes = limits.blobChunkBytes;

/** Fills a buffer, and throws unless it then `isIntact`. */
export type CheckedRead = (
  buffer: Buffer,
  offset: number,
  isIntact: () => boolean,
) => Promise<void>;

interface Source {
  readonly read: CheckedRead;
  readonly checksums: Buffer;
  readonly size: number;
}

interface Wanted {
  readonly start: number;
  readonly end: number;
  readonly pieceBytes: number;
  readonly allocate: (bytes: number) => Buffer;
}

/** Yields a range of a large blob in pieces of up to `pieceBytes`. Between two pieces it holds no other content. */
export function verifiedPieces(source: Source, wanted: Wanted): AsyncGenerator<Uint8Array> {
  return (wanted.pieceBytes < chunkBytes ? slicesOfChunks : wholeChunks)(source, wanted);
}

function readChunks({ read, checksums }: Source, buffer: Buffer, offset: number): Promise<void> {
  return read(buffer, offset, () => matchChecksums(buffer, checksums, offset / chunkBytes));
}

async function* wholeChunks(
  source: Source,
  { start, end, pieceBytes, allocate }: Wanted,
): AsyncGenerator<Uint8Array> {
  const stride = pieceBytes - (pieceBytes % chunkBytes);
  const readEnd = Math.min(source.size, Math.ceil(end / chunkBytes) * chunkBytes);
  for (let offset = start - (start % chunkBytes); offset < end; offset += stride) {
    const buffer = allocate(Math.min(stride, readEnd - offset));
    await readChunks(source, buffer, offset);
    yield buffer.subarray(Math.max(0, start - offset), end - offset);
  }
}

/** Verifies each chunk, keeps only the checksums of its slices, and reads those again when they are requested. */
async function* slicesOfChunks(
  source: Source,
  { start, end, pieceBytes, allocate }: Wanted,
): AsyncGenerator<Uint8Array> {
  for (let offset = start - (start % chunkBytes); offset < end; offset += chunkBytes) {
    const slices = await withSpareBuffer(chunkBytes, async (spare) => {
      const chunk = spare.subarray(0, source.size - offset);
      await readChunks(source, chunk, offset);
      const from = Math.max(start, offset);
      const bytes = chunk.subarray(from - offset, end - offset);
      return Array.from({ length: Math.ceil(bytes.length / pieceBytes) }, (_, i) => {
        const slice = bytes.subarray(i * pieceBytes, (i + 1) * pieceBytes);
        return { at: from + i * pieceBytes, length: slice.length, checksum: crc32(slice) };
      });
    });
    for (const { at, length, checksum } of slices) {
      const buffer = allocate(length);
      await source.read(buffer, at, () => crc32(buffer) === checksum);
      yield buffer;
    }
  }
}
