import type { Digest } from "../../../core/base/index.ts";

/** The number of lost blobs that are fetched concurrently. */
const fetchingMax = 64;
/** Time after which a blob that no host has is given up, milliseconds. */
const fetchTimeoutMs = 30_000;

interface LostBlob {
  readonly digest: Digest;
  readonly size: number;
}

/** Fetches a blob from other hosts when a client requests it and the local disk has lost it, or never had it. */
export class LostBlobs {
  /** Bound: `fetchingMax` (64). A blob beyond that is fetched when a client requests it again. */
  readonly #fetching = new Set<Digest>();
  readonly #fetch: (blob: LostBlob, isWanted: () => boolean) => Promise<void>;

  constructor(fetch: (blob: LostBlob, isWanted: () => boolean) => Promise<void>) {
    this.#fetch = fetch;
  }

  /** Starts to fetch a blob. Returns false if that is in progress, or if too many are; the next request tries again. */
  startFetch(blob: LostBlob): boolean {
    const { digest } = blob;
    if (this.#fetching.has(digest) || this.#fetching.size >= fetchingMax) return false;
    this.#fetching.add(digest);
    const deadlineMs = performance.now() + fetchTimeoutMs;
    void this.#fetch(blob, () => performance.now() < deadlineMs).finally(() =>
      this.#fetching.delete(digest),
    );
    return true;
  }
}
