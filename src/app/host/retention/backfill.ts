import { setImmediate } from "node:timers/promises";
import { type Digest, limits } from "../../../core/base/index.ts";
import { decodeLeaf, readUpdate } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";

/** Steps before a walk yields to the event loop. */
const stepsPerYield = 2000;

type Verifier = Parameters<typeof readUpdate>[2];

interface BackfillDeps {
  readonly archive: Archive;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "fetchAvailable" | "isStopped">;
}

/**
 * Fetches the missing change lists that the first `size` leaves of the transparency log reference, as far as other
 * hosts have them. Followers need them to execute past batches.
 */
export async function backfillChangeLists(
  { archive, blobs, fetcher }: BackfillDeps,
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
