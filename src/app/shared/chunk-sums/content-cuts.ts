// Content-defined chunking with FastCDC (Xia et al., USENIX ATC 2016). Both sides of a delta must cut alike, so these
// constants are part of the HTTP API.

import { createHash } from "node:crypto";
import { crc32 } from "node:zlib";

/** A content-defined chunk: its length in bytes, and its CRC-32. It is a hint, not a proof. */
export interface Cut {
  readonly length: number;
  readonly sum: number;
}

/** The Gear table: the first four bytes of the SHA-256 of each byte value. */
const gear = Int32Array.from({ length: 256 }, (_, byte) =>
  createHash("sha256").update(Uint8Array.of(byte)).digest().readInt32BE(),
);

/**
 * Returns the base-2 logarithm of the normal chunk length for a blob of `size` bytes. It grows with the blob from 1 KiB
 * to 4 MiB, so that lists stay short.
 */
export function cutBitsFor(size: number): number {
  return Math.min(22, Math.max(10, Math.ceil(Math.log2(size)) - 14));
}

/** Returns the length in bytes that every chunk exceeds, except the last one of a blob. */
export function shortestCut(bits: number): number {
  return 1 << (bits - 2);
}

/** Returns the length of the first chunk of `bytes`, with normalized chunking at level 2. */
function firstCut(bytes: Uint8Array, bits: number): number {
  const normal = 1 << bits;
  const end = Math.min(bytes.length, 8 * normal);
  // The high bits of the hash depend on the most bytes.
  const strict = -1 << (30 - bits);
  const loose = -1 << (34 - bits);
  let hash = 0;
  for (let i = shortestCut(bits); i < end; i++) {
    hash = ((hash << 1) + (gear[bytes[i] as number] as number)) | 0;
    if ((hash & (i < normal ? strict : loose)) === 0) return i + 1;
  }
  return end;
}

/** Cuts content into chunks of about `2 ** bits` bytes. The buffers of `pieces` may be reused. */
export async function cutContent(
  pieces: AsyncIterable<Uint8Array>,
  bits: number,
): Promise<readonly Cut[]> {
  const cuts: Cut[] = [];
  const longest = 8 << bits;
  const buffer = Buffer.allocUnsafe(Math.max(2 * longest, 1024 * 1024));
  let filled = 0;
  const cutUntil = (left: number): void => {
    let start = 0;
    while (filled - start > left) {
      const length = firstCut(buffer.subarray(start, filled), bits);
      cuts.push({ length, sum: crc32(buffer.subarray(start, start + length)) });
      start += length;
    }
    filled = buffer.copy(buffer, 0, start, filled);
  };
  for await (const piece of pieces)
    for (let taken = 0; taken < piece.length;) {
      const next = piece.subarray(taken, taken + buffer.length - filled);
      buffer.set(next, filled);
      [filled, taken] = [filled + next.length, taken + next.length];
      if (filled === buffer.length) cutUntil(longest);
    }
  cutUntil(0);
  return cuts;
}
