import type { Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { linkedAbort } from "../../shared/http/index.ts";
import type { BlobNeed } from "./fetch-options.ts";

const checkEveryMs = 1000;
/** Each check samples one of this many missing blobs. */
const candidatesMax = 1024;

interface RunningFetch {
  readonly blobs: Pick<BlobStore, "has">;
  readonly missing: ReadonlyMap<Digest, number>;
  readonly isWanted: () => boolean;
  readonly isNeeded: BlobNeed;
}

/**
 * Returns a signal that aborts once a fetch waits for something that it does not need: a blob that a publisher has
 * uploaded meanwhile, or that was taken down. The caller must call `end`.
 */
export function abortWhenObsolete(
  { blobs, missing, isWanted, isNeeded }: RunningFetch,
  parent: AbortSignal,
): { readonly signal: AbortSignal; readonly end: () => void } {
  const { signal, abort, end } = linkedAbort(parent);
  let suspect: Digest | undefined;
  const timer = setInterval(() => {
    // A fetch that makes progress removes such a blob from `missing` by the next check.
    if (!isWanted() || (suspect !== undefined && missing.has(suspect))) return abort();
    const digest = sampleByBytes(missing);
    const isObsolete =
      digest !== undefined && (blobs.has(digest) || !isNeeded(digest, "best-effort"));
    suspect = isObsolete ? digest : undefined;
  }, checkEveryMs).unref();
  return {
    signal,
    end: () => {
      clearInterval(timer);
      end();
    },
  };
}

/** The blob of a random missing byte. A publisher can choose the first blob. */
function sampleByBytes(sizes: ReadonlyMap<Digest, number>): Digest | undefined {
  let [sample, total, count]: [Digest | undefined, number, number] = [undefined, 0, 0];
  for (const [digest, size] of sizes) {
    total += size;
    if (Math.random() * total <= size) sample = digest;
    if (++count === candidatesMax) break;
  }
  return sample;
}
