import type { BlobStore, PartialBlob, Splice } from "../../../io/ports/index.ts";

/** Stores a blob that has `middle` between the first and the last bytes of a stored one. See `BlobStore.putLarge`. */
export async function putSpliced(
  blobs: BlobStore,
  { splice, ...blob }: PartialBlob & { readonly splice: Splice },
  middle: AsyncIterable<Uint8Array>,
): Promise<boolean> {
  const isStored = blob.offset === 0 ? await blobs.putRecipe?.(blob, splice, middle) : undefined;
  return isStored ?? blobs.putLarge(blob, spliced(blobs, splice, middle));
}

/** The pieces are lent (see `BlobStore.lend`). */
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
