import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { backfillTrees } from "./backfill.ts";
import type { Retainer } from "./retainer.ts";

/**
 * Fetches all missing content of the retained heights, newest first, as far as other hosts have it. Returns how many
 * files of the newest height no host had.
 */
export async function fetchRetainedContent(
  deps: {
    readonly archive: Archive;
    readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped">;
    readonly blobs: Pick<BlobStore, "has">;
    readonly retainer: Retainer;
  },
  newest: number,
): Promise<number> {
  const { retainer, fetcher } = deps;
  const { holding } = retainer;
  const seen = new Set<Digest>();
  let unavailableAtNewest = 0;
  for (let height = newest; height >= retainer.firstRetained && !fetcher.isStopped; height--) {
    const unavailable = await backfillTrees({ ...deps, holding }, height, seen);
    if (height === newest) unavailableAtNewest = unavailable;
  }
  return unavailableAtNewest;
}
