import { type Bucket, BucketError } from "../ports/index.ts";
import { isBlobObjectName } from "./blob-location.ts";
import type { ColdIndex } from "./cold-index.ts";
import { packedRecords } from "./packed-records.ts";
import { headBytes } from "./record-reader.ts";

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
  {
    adopt,
    hasIntactCopy,
  }: { readonly adopt: Adopt; hasIntactCopy(name: string, bytes: number): Promise<boolean> },
): Promise<readonly string[]> {
  const vanished = new Set<string>();
  for (const [name, size] of index.entries("packs/")) if (size !== undefined) vanished.add(name);
  const unknown = new Map<string, number>();
  for await (const { name, bytes } of bucket.list()) {
    vanished.delete(name);
    const isUnknown = index.sizeOf(name) === undefined && !index.isPendingDeletion(name);
    if (isPackName(name) && isBlobObjectName(name) && isUnknown) unknown.set(name, bytes);
  }
  for (const [name, bytes] of unknown) {
    const isWhole = await adoptPack(bucket, { name, bytes }, (blobs) => adopt(blobs, vanished));
    if (!isWhole && !(await hasIntactCopy(name, bytes)))
      throw new BucketError(bucket.where, unreadText(name));
  }
  return [...unknown.keys()];
}

/** Explains why a pack is neither deleted nor overwritten. */
export const unreadText = (name: string): string =>
  `${name} is damaged in the bucket, and may have files that this host lacks; if that lasts, delete the object`;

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

/** Takes the blobs out of a pack in the bucket. Returns whether they account for all of its bytes. */
export async function adoptPack(
  bucket: Bucket,
  { name, bytes: end }: { readonly name: string; readonly bytes: number },
  adopt: (blobs: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<boolean> {
  let explained = 0;
  async function* blobs(): AsyncGenerator<Uint8Array> {
    for await (const { bytes } of packedRecords(objectReader(bucket, name), { start: 0, end })) {
      explained += headBytes + bytes.length;
      yield bytes;
    }
  }
  await adopt(blobs());
  return explained === end;
}
