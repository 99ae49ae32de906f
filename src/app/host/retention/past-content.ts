import { setImmediate } from "node:timers/promises";
import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import { decodeLeaf, type Holding, readUpdate } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import { walkTrees } from "./walk-trees.ts";

/** Blobs that are requested at once. */
const askedAtOnce = 4096;
/** Steps before other work gets its turn. */
const stepsAtOnce = 2000;

type Verifier = Parameters<typeof readUpdate>[2];

interface Bringing {
  readonly archive: Archive;
  readonly blobs: Pick<BlobStore, "has">;
  readonly fetcher: Pick<ContentFetcher, "ifThere" | "isStopped">;
  readonly holding: Holding;
}

/**
 * Fetches the missing content of the trees at one height, as far as other hosts have it. Returns how many files no host
 * had. Skips the directories in `seen` and adds the others to it, so that a walk through many heights examines only
 * what changed. Rejects if a directory cannot be read.
 */
export async function bringTrees(
  { archive, blobs, fetcher, holding }: Bringing,
  height: number,
  /** Bound: one call: the directories of one height. */
  seen: Set<Digest> = new Set(),
): Promise<number> {
  let missing = new Map<Digest, number>();
  let [steps, lacking] = [0, 0];
  for (const met of walkTrees(archive.nodes, archive.height(height)?.trees, { seen, holding })) {
    if (met.kind === "damaged")
      throw new CodedError(
        "STORAGE_STATE_CORRUPT",
        `directory ${met.root} cannot be read; check this host with: smalti fsck --repair`,
      );
    if (met.kind === "file" && !blobs.has(met.digest)) missing.set(met.digest, met.size);
    if (++steps % stepsAtOnce === 0) await setImmediate();
    if (missing.size < askedAtOnce) continue;
    lacking += await fetcher.ifThere(missing);
    missing = new Map();
  }
  return lacking + (await fetcher.ifThere(missing));
}

/**
 * Fetches the missing change lists that the first `size` leaves of the log name, as far as other hosts have them.
 * Others need them to execute the order.
 */
export async function bringLists(
  { archive, blobs, fetcher }: Omit<Bringing, "holding">,
  size: number,
  verifier: Verifier,
): Promise<void> {
  let missing = new Map<Digest, number>();
  for (let index = 0; index < size && !fetcher.isStopped; index++) {
    const list = listAt(archive, index, verifier);
    if (list !== undefined && !blobs.has(list.digest)) missing.set(list.digest, list.bytes);
    if (index % stepsAtOnce === stepsAtOnce - 1) await setImmediate();
    if (missing.size < limits.fetchRefsMax) continue;
    await fetcher.ifThere(missing);
    missing = new Map();
  }
  await fetcher.ifThere(missing);
}

function listAt(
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
