import { type Bucket, BucketError } from "../ports/index.ts";
import { isBlobObjectName } from "./blob-location.ts";
import type { ColdIndex } from "./cold-index.ts";
import { packedRecords } from "./packed-records.ts";

/** Stores small blobs, unless they can be read from elsewhere than one of the `vanished` packs. */
export type Adopt = (
  blobs: AsyncIterable<Uint8Array>,
  vanished: ReadonlySet<string>,
) => Promise<void>;

export const isPackName = (name: string): boolean => name.startsWith("packs/");

/**
 * Takes the blobs out of the packs that a bucket has and the index lacks. After a backup was restored, they are the only
 * copies of what compaction has moved since, and new packs would overwrite them. Returns the names of these packs.
 */
export async function salvagePacks(
  bucket: Bucket,
  index: ColdIndex,
  adopt: Adopt,
): Promise<readonly string[]> {
  const vanished = new Set<string>();
  for (const [name, size] of index.entries("packs/")) if (size !== undefined) vanished.add(name);
  const unknown = new Map<string, number>();
  for await (const { name, bytes } of bucket.list()) {
    if (!isPackName(name) || !isBlobObjectName(name)) continue;
    vanished.delete(name);
    if (index.sizeOf(name) === undefined && !index.isPendingDeletion(name))
      unknown.set(name, bytes);
  }
  for (const [name, bytes] of unknown) await adopt(blobsIn(bucket, name, bytes), vanished);
  return [...unknown.keys()];
}

/** Returns a function that fills a buffer from an object. */
export function objectReader(
  bucket: Bucket,
  name: string,
): (into: Uint8Array, start: number) => Promise<void> {
  return async (into, start) => {
    const bytes = await bucket.get(name, start, start + into.length);
    if (bytes?.length !== into.length) throw new BucketError(bucket.where, `cannot read ${name}`);
    into.set(bytes);
  };
}

async function* blobsIn(bucket: Bucket, name: string, end: number): AsyncGenerator<Uint8Array> {
  for await (const { bytes } of packedRecords(objectReader(bucket, name), { start: 0, end }))
    yield bytes;
}
