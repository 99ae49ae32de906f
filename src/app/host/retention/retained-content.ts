import type { MirroredSet } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { damagedDirectoryError, HeightWalker } from "./height-walker.ts";
import { MissingContent } from "./missing-content.ts";

/**
 * Fetches the missing content of the heights from `newest` down to `oldest`, as far as other hosts have it. Returns how
 * many files of the newest height no host had. Rejects if a directory that this host must have cannot be read.
 */
export async function fetchContentOfHeights(
  deps: {
    readonly archive: Archive;
    readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped">;
    readonly blobs: Pick<BlobStore, "has">;
    readonly holding: MirroredSet;
  },
  { newest, oldest }: { readonly newest: number; readonly oldest: number },
): Promise<number> {
  const { archive, blobs, fetcher, holding } = deps;
  const walker = new HeightWalker(archive.nodes, { holding, isStopped: () => fetcher.isStopped });
  const missing = new MissingContent(blobs, (wanted) => fetcher.fetchAvailable(wanted));
  const walk = (height: number): Promise<void> =>
    walker.walk(archive.height(height)?.trees, (item) => {
      if (item.kind === "missing" && height >= archive.directoriesFrom)
        throw damagedDirectoryError(item.root);
      return missing.check(item);
    });
  await walk(newest);
  await missing.flush();
  const { unavailable } = missing;
  for (let height = newest - 1; height >= oldest && !fetcher.isStopped; height--)
    await walk(height);
  await missing.flush();
  return unavailable;
}
