import { type Digest, limits } from "../../../core/base/index.ts";
import { MirroredSet, noticesTree, type PathSet } from "../../../core/mirror/index.ts";
import { snapshotsTree } from "../../shared/api/index.ts";
import type { PublishedFile } from "../content/index.ts";
import { LiveSet, type LiveSetDeps, UploadLeases } from "../retention/index.ts";
import type { HostStore } from "../store/index.ts";
import type { WithheldContent } from "./withheld-content.ts";

/** What the search for uses reads. */
export interface ContentUsesDeps extends LiveSetDeps {
  readonly store: Pick<HostStore, "state" | "blobs">;
  readonly takedowns: WithheldContent;
}

/**
 * Finds which of some blobs this host still needs: as a file that it does not withhold, as the name of a height, or as
 * a change list. Calls `decide` with the result before any further batch is executed. It reads only the trees in which
 * one of the blobs is not withheld.
 */
export async function withContentUses(
  deps: ContentUsesDeps,
  { digests, signal }: { readonly digests: ReadonlySet<Digest>; readonly signal: AbortSignal },
  decide: (isUsed: (digest: Digest) => boolean) => void,
): Promise<void> {
  const { archive, content, takedowns } = deps;
  const isUse = (file: PublishedFile, size = Number.POSITIVE_INFINITY): boolean =>
    digests.has(file.digest) &&
    (!takedowns.isWithheld(file) || (file.tree === snapshotsTree && size <= limits.nameBytesMax));
  const used = new Set<Digest>();
  const onUse = (digest: Digest): unknown => digests.has(digest) && used.add(digest);
  const live = new LiveSet(deps, {
    retained: content.retainer.retained,
    uploads: new UploadLeases(deps.store.state, archive).lists(Date.now()),
    firstLeaf: 0,
    pruner: undefined,
    directoriesFrom: archive.directoriesFrom,
    signal,
    only: { digests, paths: pathsToSearch(deps, digests), isUse, onUse },
  });
  await live.mark(undefined);
  await live.whenCurrent(() => decide((digest) => used.has(digest)));
}

function pathsToSearch(
  { content, takedowns }: ContentUsesDeps,
  digests: ReadonlySet<Digest>,
): PathSet {
  const scopes = [...digests]
    .filter((digest) => takedowns.localReason(digest) === undefined)
    .map((digest) => takedowns.followed(digest).map(({ trees }) => new MirroredSet(trees)));
  const coverage: PathSet["coverage"] = (tree, path) => {
    if (tree === snapshotsTree) return "all";
    const isWithheld = scopes.every((sets) => sets.some((set) => set.has(tree, path)));
    if (isWithheld || tree === noticesTree) return "none";
    return content.retainer.holding.coverage(tree, path);
  };
  return { isAll: false, coverage };
}
