import type { MirroredSet } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher, TakedownFilter } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { damagedDirectoryError, HeightWalker } from "./height-walker.ts";
import { MissingContent } from "./missing-content.ts";
import { heightsNewestFirst } from "./retention.ts";

/** The heights from `newest` down to `oldest`, and `more` below them. */
export interface WantedHeights {
  readonly newest: number;
  readonly oldest: number;
  readonly more?: ReadonlySet<number>;
}

/**
 * Fetches the missing content of some heights, the newest first, as far as other hosts have it. Returns how
 * many files of the newest height no host had. Rejects if a directory that this host must have cannot be read.
 */
export async function fetchContentOfHeights(
  deps: {
    readonly archive: Archive;
    readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped" | "copies">;
    readonly blobs: Pick<BlobStore, "has">;
    readonly holding: MirroredSet;
    readonly takedowns: TakedownFilter;
  },
  { newest, oldest, more = new Set() }: WantedHeights,
): Promise<number> {
  const { archive, blobs, fetcher, holding } = deps;
  const walker = new HeightWalker(archive.nodes, { holding, isStopped: () => fetcher.isStopped });
  const missing = new MissingContent(blobs, deps.takedowns, (wanted) =>
    fetcher.fetchAvailable(wanted, { isFinal: true }),
  );
  missing.copies = fetcher.copies;
  const walk = (height: number): Promise<void> =>
    walker.walk(archive.height(height)?.trees, (item) => {
      if (item.kind === "missing" && height >= archive.directoriesFrom)
        throw damagedDirectoryError(item.root);
      return missing.check(item);
    });
  await walk(newest);
  await missing.flush();
  const { unavailable } = missing;
  for (const height of heightsNewestFirst({ from: oldest, more }, newest - 1)) {
    if (fetcher.isStopped) break;
    await walk(height);
  }
  await missing.flush();
  return unavailable;
}
