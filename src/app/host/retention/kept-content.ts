import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { bringTrees } from "./past-content.ts";
import type { Retainer } from "./retainer.ts";

/**
 * Fetches all missing content of the kept heights, newest first, as far as other hosts have it. Returns how many files
 * of the newest height no host had.
 */
export async function bringKept(
  by: {
    readonly archive: Archive;
    readonly fetcher: Pick<ContentFetcher, "ifThere" | "isStopped">;
    readonly blobs: Pick<BlobStore, "has">;
    readonly retainer: Retainer;
  },
  newest: number,
): Promise<number> {
  const { retainer, fetcher } = by;
  const { holding } = retainer;
  const seen = new Set<Digest>();
  let lacking = 0;
  for (let height = newest; height >= retainer.firstKept && !fetcher.isStopped; height--) {
    const lacks = await bringTrees({ ...by, holding }, height, seen);
    if (height === newest) lacking = lacks;
  }
  return lacking;
}
