import type { BlobStore, PartialBlob, Splice } from "../../../io/ports/index.ts";

/**
 * Stores a blob that consists of the prefix of a stored blob, then `middle`, then that blob's suffix. It is stored as a
 * recipe (delta) if possible. See `BlobStore.putLarge`.
 */
export async function putSpliced(
  blobs: BlobStore,
  { splice, ...blob }: PartialBlob & { readonly splice: Splice },
  middle: AsyncIterable<Uint8Array>,
): Promise<boolean> {
  const isStored = blob.offset === 0 ? await blobs.putRecipe?.(blob, splice, middle) : undefined;
  return isStored ?? blobs.putLarge(blob, spliced(blobs, splice, middle));
}

/** Yields borrowed buffers: each is valid only until the next one is requested. */
async function* spliced(
  blobs: BlobStore,
  { digest, prefix, suffix }: Splice,
  middle: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const size = blobs.size(digest) ?? 0;
  if (prefix > 0) yield* blobs.lend(digest, { start: 0, end: prefix });
  yield* middle;
  if (suffix > 0) yield* blobs.lend(digest, { start: size - suffix, end: size });
}
