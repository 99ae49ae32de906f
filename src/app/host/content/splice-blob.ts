import { limits } from "../../../core/base/index.ts";
import {
  BlobError,
  type BlobStore,
  chunkwiseReader,
  extentsOfSplice,
  fillExtents,
  type PartialBlob,
  type Splice,
} from "../../../io/ports/index.ts";

/**
 * Stores a blob that consists of ranges of a stored blob, with the bytes of `middle` between them. It is stored as a
 * recipe (delta) if possible. See `BlobStore.putLarge`. Throws BLOB_CORRUPT if the splice does not fit the blobs.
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
  const isStored = blob.offset === 0 ? await blobs.putRecipe?.(blob, splice, middle) : undefined;
  const readShort = chunkwiseReader(baseSize, (start, end) =>
    blobs.stream(splice.digest, start, end),
  );
  const copy = (start: number, end: number) =>
    end - start < limits.blobChunkBytes
      ? readShort(start, end)
      : blobs.lend(splice.digest, { start, end });
  return isStored ?? blobs.putLarge(blob, fillExtents(extents, middle, copy));
}
