import { type Digest, limits } from "../../core/base/index.ts";

/**
 * A delta against the stored blob `digest`: the new blob reuses its first `prefix` and last `suffix` bytes, and
 * `copies` in between.
 */
export interface Splice {
  readonly digest: Digest;
  readonly prefix: number;
  readonly suffix: number;
  /** Ascending ranges of the new blob, each with its offset in the stored one. */
  readonly copies?: readonly {
    readonly at: number;
    readonly baseAt: number;
    readonly length: number;
  }[];
}

/** A range of a blob: either a copy of its base from `baseAt` on, or literal bytes. */
export interface Extent {
  readonly length: number;
  readonly baseAt?: number | undefined;
}

/**
 * Returns the extents of a blob of `size` bytes that a splice describes. Returns `undefined` if the splice does not fit
 * the two sizes, or copies more bytes than the base has.
 */
export function extentsOfSplice(
  { prefix, suffix, copies = [] }: Omit<Splice, "digest">,
  { size, baseSize }: { readonly size: number; readonly baseSize: number },
): readonly Extent[] | undefined {
  if (copies.reduce((sum, { length }) => sum + length, 0) > baseSize) return undefined;
  const first = { at: 0, baseAt: 0, length: prefix };
  const last = { at: size - suffix, baseAt: baseSize - suffix, length: suffix };
  const extents: Extent[] = [];
  let end = 0;
  for (const { at, baseAt, length } of [first, ...copies, last]) {
    if (at < end || baseAt < 0 || baseAt + length > baseSize) return undefined;
    extents.push({ length: at - end }, { length, baseAt });
    end = at + length;
  }
  return extents.filter(({ length }) => length > 0);
}

/**
 * Returns a reader for ranges of a blob that keeps the last chunk. A store reads and verifies whole chunks, so many
 * short ranges would otherwise cost a chunk each. `stream` must not reuse its buffers.
 */
export function chunkwiseReader(
  size: number,
  stream: (start: number, end: number) => AsyncIterable<Uint8Array>,
): (start: number, end: number) => AsyncGenerator<Buffer> {
  const chunkBytes = limits.blobChunkBytes;
  let kept = { at: -1, bytes: Buffer.alloc(0) };
  return async function* (start, end) {
    for (let at = start - (start % chunkBytes); at < end; at += chunkBytes) {
      if (kept.at !== at) {
        const pieces: Uint8Array[] = [];
        for await (const piece of stream(at, Math.min(size, at + chunkBytes))) pieces.push(piece);
        kept = { at, bytes: Buffer.concat(pieces) };
      }
      yield kept.bytes.subarray(Math.max(0, start - at), end - at);
    }
  };
}

/**
 * Yields the bytes of each extent, from `literals` or from `copy`. It ends early if `literals` does, and yields excess
 * literal bytes last, so the caller must count.
 */
export async function* fillExtents(
  extents: readonly Extent[],
  literals: AsyncIterable<Uint8Array>,
  copy: (start: number, end: number) => AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let next = 0;
  let wanted = 0;
  async function* copyUntilLiteral(): AsyncGenerator<Uint8Array> {
    while (wanted === 0) {
      const { length, baseAt }: Extent = extents[next++] ?? { length: Number.POSITIVE_INFINITY };
      if (baseAt === undefined) wanted = length;
      else yield* copy(baseAt, baseAt + length);
    }
  }
  yield* copyUntilLiteral();
  for await (const piece of literals)
    for (let taken = 0; taken < piece.length;) {
      const part = piece.subarray(taken, Math.min(piece.length, taken + wanted));
      [taken, wanted] = [taken + part.length, wanted - part.length];
      yield part;
      yield* copyUntilLiteral();
    }
}
