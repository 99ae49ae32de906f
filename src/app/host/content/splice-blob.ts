import { limits } from "../../../core/base/index.ts";
import {
  BlobError,
  type BlobStore,
  chunkwiseReader,
  type Extent,
  extentsOfSplice,
  fillExtents,
  type PartialBlob,
  type Splice,
} from "../../../io/ports/index.ts";

/** A delta may jump between chunks of its base this often, and once more for every so many bytes of its result. */
const jumpsMax = { free: 16, perBytes: 8192 };

/** Counts the copies that begin in another chunk than the previous one ended in. Each costs a whole chunk. */
function countJumps(extents: readonly Extent[]): number {
  const chunkOf = (offset: number): number => Math.floor(offset / limits.blobChunkBytes);
  let [jumps, last] = [0, -1];
  for (const { baseAt, length } of extents) {
    if (baseAt === undefined) continue;
    if (chunkOf(baseAt) !== last) jumps++;
    last = chunkOf(baseAt + length - 1);
  }
  return jumps;
}

/**
 * Stores a blob that consists of ranges of a stored blob, with the bytes of `middle` between them. It is stored as a
 * recipe (delta) if possible. See `BlobStore.putLarge`. Throws BLOB_CORRUPT if the splice does not fit the blobs,
 * or reads far more than it yields.
 */
export async function putSpliced(
  blobs: BlobStore,
  { splice, ...blob }: PartialBlob & { readonly splice: Splice },
  middle: AsyncIterable<Uint8Array>,
): Promise<boolean> {
  const baseSize = blobs.size(splice.digest) ?? 0;
  const extents = extentsOfSplice(splice, { size: blob.size, baseSize });
  if (extents === undefined)
    throw new BlobError("BLOB_CORRUPT", blob.digest, `the delta does not fit blob ${blob.digest}`);
  if (countJumps(extents) > jumpsMax.free + blob.size / jumpsMax.perBytes)
    throw new BlobError(
      "BLOB_CORRUPT",
      blob.digest,
      "the delta is too scattered; send the whole blob",
    );
  const isStored = blob.offset === 0 ? await blobs.putRecipe?.(blob, splice, middle) : undefined;
  const readShort = chunkwiseReader(baseSize, (start, end) =>
    blobs.stream(splice.digest, start, end),
  );
  const copy = (start: number, end: number) =>
    end - start < limits.blobChunkBytes
      ? readShort(start, end)
      : blobs.lend(splice.digest, { start, end });
  if (isStored !== undefined) return isStored;
  try {
    return await blobs.putLarge(blob, fillExtents(extents, middle, copy));
  } finally {
    // A partial file would hold bytes of the base under another name, where no erasure finds them.
    await blobs.removePartial(blob);
  }
}
