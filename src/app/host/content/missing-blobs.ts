import type { Digest, Steps } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";

/** The blobs of an update that a host does not have. */
export interface MissingBlobs {
  /** Digest → size in bytes, as the update claims. */
  readonly missing: Map<Digest, number>;
  /** A stored blob whose size differs from the update's claim. No host can ever complete such an update. */
  readonly mismatch:
    | { readonly digest: Digest; readonly claimed: number; readonly stored: number }
    | undefined;
  /** Number of blobs before the first missing one. A later call may skip them. */
  readonly completeUntil: number;
}

/**
 * Compares the blobs that an update names with the store, in steps. Skips the first `from` blobs, and ends at the first
 * wrong size or after `limit` missing blobs.
 */
export function* missingBlobs(
  store: Pick<BlobStore, "size">,
  blobs: Iterable<readonly [Digest, number]>,
  {
    from = 0,
    limit = Number.POSITIVE_INFINITY,
  }: { readonly from?: number; readonly limit?: number } = {},
): Steps<MissingBlobs> {
  const missing = new Map<Digest, number>();
  let position = 0;
  let completeUntil = from;
  for (const [digest, claimed] of blobs) {
    if (missing.size >= limit) break;
    if (position++ < from) continue;
    yield 1;
    const stored = store.size(digest);
    if (stored === undefined) missing.set(digest, claimed);
    else if (stored !== claimed)
      return { missing, mismatch: { digest, claimed, stored }, completeUntil };
    else if (missing.size === 0) completeUntil = position;
  }
  return { missing, mismatch: undefined, completeUntil };
}
