import { crc32 } from "node:zlib";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { BlobSums, Overlap } from "../api/index.ts";

/** Reads bytes `start` to `end` (exclusive) of a local blob. They are valid until the next call. */
export type ReadLocal = (start: number, end: number) => Promise<Uint8Array>;

/**
 * Maximum number of bytes that a claimed overlap may leave out. A chunk comparison also misses up to one chunk at each
 * end.
 */
const uncoveredBytesMax = 2 * limits.blobChunkBytes;

/**
 * Returns the overlap with a local blob that the server claims, if it covers nearly all of the shorter blob. A server
 * that understates it could otherwise make hosts fetch much more than has changed, and pass the claim on.
 */
export function claimedOverlap(
  { size, splice }: BlobSums,
  local: { readonly digest: Digest; readonly size: number },
): Overlap | undefined {
  if (splice?.digest !== local.digest) return undefined;
  const { prefix, suffix } = splice;
  const rest = Math.min(size, local.size) - prefix - suffix;
  return rest >= 0 && rest <= uncoveredBytesMax ? { prefix, suffix } : undefined;
}

/**
 * Most times that one blob may be as large as the other in a search for copies. The remote blob's size sets both the
 * timeout and the chunk length, so this bounds the wait, and the number of local chunks.
 */
const sizeFactorMax = 8;

/** Whether two blobs could share many more bytes than their overlap, so that a search for copies may pay. */
export function mayShareMore({ prefix, suffix }: Overlap, sizes: readonly number[]): boolean {
  const shorter = Math.min(...sizes);
  const longer = Math.max(...sizes);
  return shorter - prefix - suffix > uncoveredBytesMax && longer <= sizeFactorMax * shorter;
}

/** Bytes to read at a time, but at least one chunk. */
const windowBytes = 4 * 1024 * 1024;

/**
 * Compares two blobs chunk by chunk from both ends. This finds an append, a truncation or any single change exactly.
 * Everything between the first and the last change counts as changed.
 */
export async function findOverlap(
  remote: BlobSums,
  local: { readonly size: number; readonly read: ReadLocal },
): Promise<Overlap> {
  const { size, chunkBytes, sums } = remote;
  const all = Array.from(sums.keys());
  const isInBoth = (i: number): boolean => (i + 1) * chunkBytes <= Math.min(size, local.size);
  const prefix = chunkBytes * (await countEqual(remote, local, all.filter(isInBoth)));
  const shift = local.size - size;
  const isAfterPrefix = (i: number): boolean => i * chunkBytes + Math.min(0, shift) >= prefix;
  const fromEnd = await countEqual(remote, local, all.filter(isAfterPrefix).reverse(), shift);
  return { prefix, suffix: fromEnd === 0 ? 0 : size - (sums.length - fromEnd) * chunkBytes };
}

/** Counts the leading items of `chunks` that match the local blob at an offset of `shift` bytes. */
async function countEqual(
  { size, chunkBytes, sums }: BlobSums,
  local: { readonly read: ReadLocal },
  chunks: readonly number[],
  shift = 0,
): Promise<number> {
  const startOf = (i: number): number => i * chunkBytes;
  const endOf = (i: number): number => Math.min(size, startOf(i + 1));
  const chunksPerRead = Math.max(1, Math.floor(windowBytes / chunkBytes));
  for (let done = 0; done < chunks.length; done += chunksPerRead) {
    const batch = chunks.slice(done, done + chunksPerRead);
    const first = Math.min(...batch);
    const last = Math.max(...batch);
    const bytes = await local.read(startOf(first) + shift, endOf(last) + shift);
    const isEqual = (i: number): boolean =>
      crc32(bytes.subarray(startOf(i) - startOf(first), endOf(i) - startOf(first))) === sums[i];
    const firstMismatch = batch.findIndex((i) => !isEqual(i));
    if (firstMismatch >= 0) return done + firstMismatch;
  }
  return chunks.length;
}
