import type { Digest, Steps } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";

/** What a host lacks of the blobs that an update names. */
export interface MissingBlobs {
  /** Digest → size in bytes, as the update says. */
  readonly missing: Map<Digest, number>;
  /** A stored blob whose size differs from what the update says: no host can ever complete such an update. */
  readonly mismatch:
    | { readonly digest: Digest; readonly said: number; readonly stored: number }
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
  named: Iterable<readonly [Digest, number]>,
  {
    from = 0,
    limit = Number.POSITIVE_INFINITY,
  }: { readonly from?: number; readonly limit?: number } = {},
): Steps<MissingBlobs> {
  const missing = new Map<Digest, number>();
  let [place, completeUntil] = [0, from];
  for (const [digest, said] of named) {
    if (missing.size >= limit) break;
    if (place++ < from) continue;
    yield 1;
    const stored = store.size(digest);
    if (stored === undefined) missing.set(digest, said);
    else if (stored !== said) return { missing, mismatch: { digest, said, stored }, completeUntil };
    else if (missing.size === 0) completeUntil = place;
  }
  return { missing, mismatch: undefined, completeUntil };
}
