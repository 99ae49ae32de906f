import { type Digest, limits } from "../../../core/base/index.ts";
import {
  EncodedChanges,
  listBytesMaxOf,
  type MirrorState,
  mayBeChanges,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";

/**
 * Reads the blob that a record names as its change list. Anybody can name any blob, so one that cannot be a list, or
 * is longer than any commit so far could take, is not read. The result is then empty, and fails to decode. Throws a
 * `BlobError` if the blob is missing or damaged.
 */
export async function readChangeList(
  blobs: BlobStore,
  digest: Digest,
  { largestBudget }: Pick<MirrorState, "largestBudget">,
): Promise<EncodedChanges> {
  if (blobs.size(digest) === undefined) await blobs.suspects.recheck(digest);
  const size = blobs.size(digest) ?? 0;
  const isRead =
    size <= listBytesMaxOf({ commitChanges: largestBudget }) &&
    (size <= limits.packedBlobBytesMax || (await beginsLikeList(blobs, digest)));
  return new EncodedChanges(isRead ? await blobs.read(digest) : new Uint8Array(0));
}

async function beginsLikeList(blobs: BlobStore, digest: Digest): Promise<boolean> {
  for await (const head of blobs.stream(digest, 0, 2)) return mayBeChanges(head);
  return false;
}
