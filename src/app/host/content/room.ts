import type { Digest, Steps } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";

type Sizes = ReadonlyMap<Digest, number>;

/**
 * Rejects with DISK_FULL if the blobs of an update cannot all be stored, so that none of them takes up space in vain.
 * `isExempt` is built only if space is short. It selects the blobs that are optional, or that may be stored as deltas.
 */
export async function requireRoom(
  blobs: Pick<BlobStore, "has" | "space" | "cold">,
  sizes: Sizes,
  isExempt: () => Promise<(digest: Digest) => boolean>,
): Promise<void> {
  // Content moves on to the bucket while more arrives.
  if (blobs.cold?.target === "s3") return;
  let total = 0;
  for (const size of sizes.values()) total += size;
  if (total <= blobs.space.availableBytes) return;
  const exempt = await isExempt();
  const needed = sumOf(sizes, (digest) => !blobs.has(digest) && !exempt(digest));
  await blobs.space.check(await runInSlices(needed));
}

function* sumOf(sizes: Sizes, counts: (digest: Digest) => boolean): Steps<number> {
  let total = 0;
  for (const [digest, size] of sizes) {
    yield 1;
    if (counts(digest)) total += size;
  }
  return total;
}
