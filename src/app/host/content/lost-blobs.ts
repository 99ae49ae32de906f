import type { Digest } from "../../../core/base/index.ts";

/** Lost blobs that are fetched at the same time. */
const fetchingMax = 64;
/** Time after which a blob that no host has is given up, milliseconds. */
const fetchingMs = 30_000;

interface Lost {
  readonly digest: Digest;
  readonly size: number;
}

/** Fetches blobs from other hosts that a client requested and the disk lost, or never had. */
export class LostBlobs {
  /** Bound: `fetchingMax` (64); a later request for another blob starts its fetch again. */
  readonly #fetching = new Set<Digest>();
  readonly #fetch: (blob: Lost, isWanted: () => boolean) => Promise<void>;

  constructor(fetch: (blob: Lost, isWanted: () => boolean) => Promise<void>) {
    this.#fetch = fetch;
  }

  /** Starts to fetch a blob. Returns false if that is in progress, or if too many are; the next request tries again. */
  want(blob: Lost): boolean {
    const { digest } = blob;
    if (this.#fetching.has(digest) || this.#fetching.size >= fetchingMax) return false;
    this.#fetching.add(digest);
    const untilMs = performance.now() + fetchingMs;
    void this.#fetch(blob, () => performance.now() < untilMs).finally(() =>
      this.#fetching.delete(digest),
    );
    return true;
  }
}
