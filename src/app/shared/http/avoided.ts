import { assert } from "../../../core/base/index.ts";

/** Hosts that are remembered. */
const hostsMax = 256;

/**
 * Hosts that failed, and until when they are avoided: briefly after one failure, since everybody is slow while many
 * hosts start together, and twice as long after each further one in a row.
 */
export class Avoided {
  /** Bound: `hostsMax` (256) hosts; the oldest is forgotten. */
  readonly #rows = new Map<string, { readonly restMs: number; readonly untilMs: number }>();
  readonly #firstMs: number;
  readonly #longestMs: number;
  readonly #now: () => number;

  constructor(
    { firstMs, longestMs }: { readonly firstMs: number; readonly longestMs: number },
    now: () => number = () => performance.now(),
  ) {
    assert(firstMs > 0 && firstMs <= longestMs, "the rests grow");
    this.#firstMs = firstMs;
    this.#longestMs = longestMs;
    this.#now = now;
  }

  has(host: string): boolean {
    return this.#now() < (this.#rows.get(host)?.untilMs ?? 0);
  }

  /** Number of hosts that are avoided now. */
  get count(): number {
    return [...this.#rows.keys()].filter((host) => this.has(host)).length;
  }

  failed(host: string): void {
    const before = this.#rows.get(host)?.restMs;
    const restMs = Math.min(before === undefined ? this.#firstMs : 2 * before, this.#longestMs);
    // The newest failure comes last, so the oldest one is forgotten first.
    this.#rows.delete(host);
    this.#rows.set(host, { restMs, untilMs: this.#now() + restMs });
    for (const oldest of this.#rows.keys())
      if (this.#rows.size > hostsMax) this.#rows.delete(oldest);
  }

  delivered(host: string): void {
    this.#rows.delete(host);
  }
}
