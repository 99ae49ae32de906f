import { setImmediate } from "node:timers/promises";
import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { decodeLeaf, type MirroredSet, readUpdate } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { walkTrees } from "./walk-trees.ts";

/** Blobs that are requested at once. */
const fetchBatchSize = 4096;
/** Steps before a walk yields to the event loop. */
const stepsPerYield = 2000;

type Verifier = Parameters<typeof readUpdate>[2];

interface BackfillDeps {
  readonly archive: Archive;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped">;
  readonly holding: MirroredSet;
}

/**
 * Fetches the missing content of the trees at one height, as far as other hosts have it. Returns how many files no host
 * had. Skips the directories in `seen` and adds the others to it, so that a walk through many heights examines only
 * what changed. Rejects if a directory cannot be read.
 */
export async function backfillTrees(
  { archive, blobs, fetcher, holding }: BackfillDeps,
  height: number,
  /** Bound: the directories of one height; the default set lives for one call. */
  seen: Set<Digest> = new Set(),
): Promise<number> {
  let missing = new Map<Digest, number>();
  let [steps, unavailable] = [0, 0];
  for (const item of walkTrees(archive.nodes, archive.height(height)?.trees, { seen, holding })) {
    if (item.kind === "damaged")
      throw new CodedError(
        "STORAGE_STATE_CORRUPT",
        `directory ${item.root} cannot be read; check this host with: smalti fsck --repair`,
      );
    if (item.kind === "file" && !blobs.has(item.digest)) missing.set(item.digest, item.size);
    if (++steps % stepsPerYield === 0) await setImmediate();
    if (missing.size < fetchBatchSize) continue;
    unavailable += await fetcher.fetchAvailable(missing);
    missing = new Map();
  }
  return unavailable + (await fetcher.fetchAvailable(missing));
}

/**
 * Fetches the missing change lists that the first `size` leaves of the transparency log reference, as far as other
 * hosts have them. Followers need them to execute past batches.
 */
export async function backfillChangeLists(
  { archive, blobs, fetcher }: Omit<BackfillDeps, "holding">,
  size: number,
  verifier: Verifier,
): Promise<void> {
  let missing = new Map<Digest, number>();
  for (let index = 0; index < size && !fetcher.isStopped; index++) {
    const list = changeListAt(archive, index, verifier);
    if (list !== undefined && !blobs.has(list.digest)) missing.set(list.digest, list.bytes);
    if (index % stepsPerYield === stepsPerYield - 1) await setImmediate();
    if (missing.size < limits.fetchRefsMax) continue;
    await fetcher.fetchAvailable(missing);
    missing = new Map();
  }
  await fetcher.fetchAvailable(missing);
}

function changeListAt(
  archive: Archive,
  index: number,
  verifier: Verifier,
): { readonly digest: Digest; readonly bytes: number } | undefined {
  const stored = archive.leaf(index);
  const leaf = stored && decodeLeaf(stored);
  if (leaf?.ok !== true || leaf.value.kind !== "update") return undefined;
  const outcome = archive.outcome(leaf.value.id);
  const update = outcome && readUpdate(outcome.wire, undefined, verifier);
  return update?.ok ? update.value.record.changes : undefined;
}
