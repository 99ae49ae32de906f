import { setImmediate } from "node:timers/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import { type ChangesRef, decodeLeaf, updateOf } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";

/** Steps before a walk yields to the event loop. */
const stepsPerYield = 2000;

interface BackfillDeps {
  readonly archive: Pick<Archive, "leaf" | "outcome">;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped" | "requireList">;
  readonly takedowns: { isWithheldEverywhere(content: Digest): boolean };
}

interface LoggedList extends ChangesRef {
  readonly isVerified: boolean;
}

/**
 * Fetches the missing change lists that the first `size` leaves of the transparency log reference, as far as other
 * hosts have them. Followers need them to execute past batches. Returns whether all that execution has applied are stored.
 */
export async function backfillChangeLists(deps: BackfillDeps, size: number): Promise<boolean> {
  const { archive, blobs, fetcher } = deps;
  let missing = new Map<Digest, number>();
  let applied: Digest[] = [];
  let isComplete = true;
  const fetchBatch = async (): Promise<void> => {
    await fetcher.fetchAvailable(missing, { isFinal: true });
    isComplete &&= applied.every((digest) => blobs.has(digest));
    [missing, applied] = [new Map(), []];
  };
  for (let index = 0; index < size && !fetcher.isStopped; index++) {
    if (index % stepsPerYield === stepsPerYield - 1) await setImmediate();
    const list = changeListAt(archive, index);
    if (list === undefined || !isFetched(list, deps)) continue;
    if (!fitsBatch(missing, list)) await fetchBatch();
    missing.set(list.digest, list.bytes);
    if (list.isVerified) applied.push(list.digest);
  }
  await fetchBatch();
  return isComplete && !fetcher.isStopped;
}

/** A blob that the store refuses would fail its whole batch. A list that execution has applied is never refused. */
function isFetched(
  { digest, isVerified }: LoggedList,
  { blobs, fetcher, takedowns }: BackfillDeps,
): boolean {
  if (blobs.has(digest)) return false;
  if (isVerified) fetcher.requireList(digest);
  return isVerified || !takedowns.isWithheldEverywhere(digest);
}

/** The size in a refused record is only a claim, and must not replace another one. */
function fitsBatch(batch: ReadonlyMap<Digest, number>, { digest, bytes }: ChangesRef): boolean {
  return batch.size < limits.fetchRefsMax && (batch.get(digest) ?? bytes) === bytes;
}

/** The list that a leaf names, if execution may have read it. */
function changeListAt(archive: BackfillDeps["archive"], index: number): LoggedList | undefined {
  const stored = archive.leaf(index);
  const leaf = stored && decodeLeaf(stored);
  if (leaf?.ok !== true || leaf.value.kind !== "update") return undefined;
  const record = archive.outcome(leaf.value.id);
  if (record === undefined || record.isListUnread) return undefined;
  const changes = updateOf(record.wire)?.changes;
  const isVerified = record.outcome === "published" || record.outcome === "conflict";
  return changes && { ...changes, isVerified };
}
