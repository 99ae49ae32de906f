import { assert } from "../../../core/base/index.ts";

/** The number of hosts whose failures are remembered. */
const hostsMax = 256;

/**
 * Exponential backoff for each host that failed. The first delay is short, because every host is slow while many start
 * together. It doubles with each consecutive failure.
 */
export class Avoided {
  /** Bound: `hostsMax` (256) hosts; the one that failed longest ago is forgotten. */
  readonly #entries = new Map<string, { readonly delayMs: number; readonly untilMs: number }>();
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

  failed(host: string): void {
    const previousMs = this.#entries.get(host)?.delayMs;
    const delayMs = Math.min(
      previousMs === undefined ? this.#firstMs : 2 * previousMs,
      this.#longestMs,
    );
    // The newest failure comes last, so the oldest one is forgotten first.
    this.#entries.delete(host);
    this.#entries.set(host, { delayMs, untilMs: this.#now() + delayMs });
    for (const oldest of this.#entries.keys())
      if (this.#entries.size > hostsMax) this.#entries.delete(oldest);
  }

  delivered(host: string): void {
    this.#entries.delete(host);
  }
}
