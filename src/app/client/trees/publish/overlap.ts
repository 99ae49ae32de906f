import { crc32 } from "node:zlib";
import { type Digest, fromBase64, limits } from "../../../../core/base/index.ts";
import {
  getJsonObject,
  isNatural,
  type JsonObject,
  objectsIn,
  type RequestOptions,
} from "../../../shared/http/index.ts";

/**
 * Checksums (CRC-32) of the chunks of a blob, as a server claims them. They are a hint where to look for equal bytes,
 * not a proof: a blob assembled with their help must still match its digest.
 */
export interface BlobSums {
  /** Bytes. */
  readonly size: number;
  readonly chunkBytes: number;
  readonly sums: readonly number[];
  /** An earlier blob, and the overlap with it that the server found. */
  readonly splice?: (Overlap & { readonly digest: string }) | undefined;
}

/** Number of leading and trailing bytes that two blobs share. */
export interface Overlap {
  readonly prefix: number;
  readonly suffix: number;
}

/** Reads bytes `start` to `end` (exclusive) of a local blob. They are valid until the next call. */
export type ReadLocal = (start: number, end: number) => Promise<Uint8Array>;

const chunkBounds = { min: 4096, max: 16 * 1024 * 1024 };

/**
 * Fetches the checksums of a blob from a server. Returns `undefined` if the response is malformed.
 *
 * @throws {ServerError} if the server has none; it may not have the blob yet
 */
export async function fetchBlobSums(
  server: string,
  digest: Digest,
  options: Pick<RequestOptions, "timeoutMs" | "signal" | "ssrfGuard"> = {},
): Promise<BlobSums | undefined> {
  return parseSums(await getJsonObject(`${server}/.smalti/v1/blobs/${digest}/sums`, options));
}

function parseSums({ size, chunkBytes, sums, splice }: JsonObject): BlobSums | undefined {
  if (!isNatural(size) || !isNatural(chunkBytes) || typeof sums !== "string") return undefined;
  if (chunkBytes < chunkBounds.min || chunkBytes > chunkBounds.max) return undefined;
  const bytes = fromBase64(sums);
  if (bytes?.length !== 4 * Math.ceil(size / chunkBytes)) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const list = Array.from({ length: bytes.length / 4 }, (_, i) => view.getUint32(4 * i));
  return { size, chunkBytes, sums: list, splice: parseSplice(splice) };
}

function parseSplice(value: unknown): BlobSums["splice"] {
  const { digest, prefix, suffix } = objectsIn([value], 1)[0] ?? {};
  const isValid = typeof digest === "string" && isNatural(prefix) && isNatural(suffix);
  return isValid ? { digest, prefix, suffix } : undefined;
}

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
// biome-ignore lint/complexity/useMaxParams: two blobs, and where in them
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
    const [first, last] = [Math.min(...batch), Math.max(...batch)];
    const bytes = await local.read(startOf(first) + shift, endOf(last) + shift);
    const isEqual = (i: number): boolean =>
      crc32(bytes.subarray(startOf(i) - startOf(first), endOf(i) - startOf(first))) === sums[i];
    const firstMismatch = batch.findIndex((i) => !isEqual(i));
    if (firstMismatch >= 0) return done + firstMismatch;
  }
  return chunks.length;
}
