import { assert, Backoff, BoundedMap } from "../../../core/base/index.ts";

/** The number of hosts whose failures are remembered. */
const hostsMax = 256;

/**
 * Exponential backoff for each host that failed. The first delay is short, because every host is slow while many start
 * together. It doubles with each consecutive failure.
 */
export class PeerBackoff {
  readonly #entries = new BoundedMap<
    string,
    { readonly backoff: Backoff; readonly untilMs: number }
  >(hostsMax, "oldest");
  readonly #firstMs: number;
  readonly #longestMs: number;
  readonly #now: () => number;

  constructor(
    { firstMs, longestMs }: { readonly firstMs: number; readonly longestMs: number },
    now: () => number = () => performance.now(),
  ) {
    assert(
      firstMs > 0 && firstMs <= longestMs,
      "the first delay is positive and at most the longest",
    );
    this.#firstMs = firstMs;
    this.#longestMs = longestMs;
    this.#now = now;
  }

  /** Whether the host's backoff delay is still running. */
  has(host: string): boolean {
    return this.#now() < (this.#entries.get(host)?.untilMs ?? 0);
  }

  /** The number of hosts whose backoff delay is still running. */
  get count(): number {
    return [...this.#entries.keys()].filter((host) => this.has(host)).length;
  }

  recordFailure(host: string): void {
    const backoff =
      this.#entries.get(host)?.backoff ??
      new Backoff({ firstMs: this.#firstMs, maxMs: this.#longestMs });
    // The newest failure comes last, so the oldest one is forgotten first.
    this.#entries.delete(host);
    this.#entries.set(host, { backoff, untilMs: this.#now() + backoff.next() });
  }

  recordSuccess(host: string): void {
    this.#entries.delete(host);
  }
}
