import { BoundedMap, type Digest, limits, type Steps } from "../../../core/base/index.ts";
import {
  blobsOf,
  type ChangesRef,
  type MirrorState,
  updateOf,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { StoredContent } from "../../shared/api/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import {
  type ChangeLists,
  type ContentFetcher,
  fetchOwner,
  type IncomingRelays,
} from "../content/index.ts";

/** Missing large blobs whose partial files are counted. Writers fetch them in order, so these are the first ones. */
const partialFilesMax = 64;
/** A result is reused for `ms` milliseconds, plus `factor` times as long as it took to compute. */
const reuse = { ms: 500, factor: 10 };

interface StoredContentDeps {
  readonly role: { readonly state: Pick<MirrorState, "pending"> };
  readonly blobs: Pick<BlobStore, "has" | "partialSize">;
  readonly lists: Pick<ChangeLists, "read">;
  readonly fetcher: Pick<ContentFetcher, "bufferedBytes">;
  readonly incoming: Pick<IncomingRelays, "ownerOf">;
}

/** Reports how much of a pending update this host has, so that its publisher can tell slow from stalled. */
export class StoredContentReports {
  readonly #deps: StoredContentDeps;
  readonly #limiter = new Limiter(1);
  readonly #cached = new BoundedMap<
    Digest,
    { readonly report: Promise<StoredContent>; untilMs: number }
  >(limits.pendingUpdatesMax, "oldest");

  constructor(deps: StoredContentDeps) {
    this.#deps = deps;
  }

  /** Returns `undefined` unless the update is pending. */
  report(id: Digest): Promise<StoredContent> | undefined {
    const wire = this.#deps.role.state.pending.get(id)?.wire;
    const record = wire && updateOf(wire);
    if (record === undefined) return undefined;
    const cached = this.#cached.get(id);
    if (cached !== undefined && performance.now() < cached.untilMs) return cached.report;
    const report = this.#limiter.run(async () => {
      const startMs = performance.now();
      return this.#measure(record.changes).finally(() => {
        entry.untilMs = performance.now() + reuse.ms + reuse.factor * (performance.now() - startMs);
      });
    });
    const entry = { report, untilMs: Number.POSITIVE_INFINITY };
    this.#cached.set(id, entry);
    return report;
  }

  async #measure({ digest, bytes }: ChangesRef): Promise<StoredContent> {
    const { blobs, lists, incoming, fetcher } = this.#deps;
    if (!blobs.has(digest))
      return {
        storedBytes:
          (await blobs.partialSize(digest, fetchOwner(digest, bytes))) +
          fetcher.bufferedBytes(digest),
        isComplete: false,
      };
    const decoded = await runInSlices((await lists.read(digest)).read());
    const sizes = decoded.ok ? blobsOf(decoded.value) : [];
    const { storedBytes, isComplete, partial } = await runInSlices(countStored(this.#deps, sizes));
    let total = bytes + storedBytes;
    for (const [blob, size] of partial)
      total += await blobs.partialSize(blob, incoming.ownerOf(digest) ?? fetchOwner(digest, size));
    return { storedBytes: total, isComplete };
  }
}

function* countStored(
  { blobs, fetcher }: StoredContentDeps,
  sizes: Iterable<readonly [Digest, number]>,
): Steps<StoredContent & { readonly partial: ReadonlyMap<Digest, number> }> {
  const partial = new Map<Digest, number>();
  let storedBytes = 0;
  let isComplete = true;
  for (const [digest, size] of sizes) {
    yield 1;
    const isStored = blobs.has(digest);
    isComplete &&= isStored;
    // On a slow link, minutes pass before a bulk response is stored.
    storedBytes += fetcher.bufferedBytes(digest);
    if (isStored) storedBytes += size;
    else if (size > limits.packedBlobBytesMax && partial.size < partialFilesMax)
      partial.set(digest, size);
  }
  return { storedBytes, isComplete, partial };
}
