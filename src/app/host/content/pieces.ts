import type { Digest } from "../../../core/base/index.ts";
import type { ChangeList } from "../../../core/mirror/index.ts";
import { partBytesMax } from "../../shared/api/index.ts";

/**
 * Size of the parts of large blobs that are offered and requested separately, bytes. A part consists of whole chunks.
 * It is also the limit for one request.
 */
export const partBytes: number = partBytesMax;
/** One offer covers this fraction of an update, in whole parts: at least one, and at most `partsMax`. */
const share = { fraction: 1 / 4, partsMax: 4 };
/** If an update would have more pieces than this, its large blobs are not split into parts. */
const piecesMax = 65_536;

/** The unit in which the content of an update is offered and requested: a blob, or a part of one. */
export interface Piece {
  readonly digest: Digest;
  readonly size: number;
  readonly part?: BlobPart;
  /** Set on the former parts of a blob that is fetched whole. The first stands for all. */
  readonly joined?: "first" | "later";
}

/** Bytes `start` to `end` (exclusive) of a large blob. Its chunks can be checked one by one. */
export interface BlobPart {
  readonly blob: ChunkedBlob;
  readonly start: number;
  readonly end: number;
}

/** A large blob that can be fetched in parts. */
export interface ChunkedBlob {
  readonly digest: Digest;
  readonly size: number;
  /** Digest of its chunk list, as the publisher of the update claims. */
  readonly chunks: Digest;
}

/** Returns at least the number of parts among the pieces of an update, without making them. */
export function countParts({ changes }: ChangeList): number {
  let parts = 0;
  for (const { leaf } of changes)
    if (leaf?.kind === "file" && leaf.size > partBytes) parts += Math.ceil(leaf.size / partBytes);
  return Math.min(parts, piecesMax);
}

/** Returns the pieces of an update, in the same order on every host. */
export function piecesOf({ changes }: ChangeList): readonly Piece[] {
  const blobs = new Map<Digest, { readonly size: number; readonly chunks: Digest | undefined }>();
  for (const { leaf } of changes)
    if (leaf?.kind === "file") blobs.set(leaf.digest, { size: leaf.size, chunks: leaf.chunks });
  const parts = [...blobs.values()].reduce((sum, { size }) => sum + Math.ceil(size / partBytes), 0);
  const pieces: Piece[] = [];
  for (const [digest, { size, chunks }] of blobs) {
    if (chunks === undefined || size <= partBytes || parts > piecesMax)
      pieces.push({ digest, size });
    else
      for (const part of partsOf({ digest, size, chunks }))
        pieces.push({ digest, size: part.end - part.start, part });
  }
  return pieces;
}

/** In an update of at least `bytesMin`, a blob of up to this `fraction` of it is fetched whole. */
const wholeBlobs = { bytesMin: 256 * 1024 * 1024, fraction: 1 / 32 };

/**
 * Returns the pieces as a host requests them, at the same positions. Parts cost each side another SHA-256, and gain
 * nothing if there is one source, or enough blobs to keep all sources busy.
 */
export function joinParts(pieces: readonly Piece[], sources: number): readonly Piece[] {
  const bytes = pieces.reduce((sum, { size }) => sum + size, 0);
  if (bytes < wholeBlobs.bytesMin) return pieces;
  const sizeMax = sources > 1 ? wholeBlobs.fraction * bytes : bytes;
  return pieces.map((piece) => {
    const { digest, part } = piece;
    if (part === undefined || part.blob.size > sizeMax) return piece;
    return { digest, size: part.blob.size, joined: part.start === 0 ? "first" : "later" };
  });
}

export function* partsOf(blob: ChunkedBlob): Generator<BlobPart> {
  for (let start = 0; start < blob.size; start += partBytes)
    yield { blob, start, end: Math.min(blob.size, start + partBytes) };
}

/** Returns the weight of a piece in an offer, in bytes. Tiny pieces have a minimum, because each one costs time. */
export function weightOf({ size, joined }: Piece): number {
  return joined === undefined ? Math.max(size, 4096) : partBytes;
}

/**
 * Returns the share of an update, by weight, that one host offers to another at a time. The rest comes from other
 * hosts.
 */
export function shareOf(pieces: readonly Piece[]): number {
  const totalWeight = pieces.reduce((sum, piece) => sum + weightOf(piece), 0);
  return (
    partBytes *
    Math.max(1, Math.min(share.partsMax, Math.floor((share.fraction * totalWeight) / partBytes)))
  );
}

/** Whether the bit of a piece is set. The first piece has the lowest bit of the first byte. */
export function hasBit(bits: Uint8Array, piece: number): boolean {
  return (((bits[piece >> 3] ?? 0) >> (piece & 7)) & 1) === 1;
}

/** Marks a piece as present in a bit field. */
export function setBit(bits: Uint8Array, piece: number): void {
  bits[piece >> 3] = (bits[piece >> 3] ?? 0) | (1 << (piece & 7));
}
