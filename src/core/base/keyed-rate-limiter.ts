import { assert } from "./assert.ts";

/**
 * A token bucket per key: `burst` tokens at once, and one more every `everyMs` milliseconds. A key that empties its
 * bucket does not affect the others.
 */
export class KeyedRateLimiter<Key> {
  readonly #everyMs: number;
  readonly #burst: number;
  /** Key → when its bucket is full again, milliseconds. Bound: the keys, which are writers or the host itself. */
  readonly #fullAtMs = new Map<Key, number>();

  constructor(rate: { readonly everyMs: number; readonly burst: number }) {
    assert(rate.everyMs > 0, "the refill interval is positive");
    assert(rate.burst >= 1, "a bucket holds at least one token");
    this.#everyMs = rate.everyMs;
    this.#burst = rate.burst;
  }

  /** When the next token is available for a key, milliseconds. */
  readyMs(key: Key): number {
    const fullAtMs = this.#fullAtMs.get(key);
    if (fullAtMs === undefined) return Number.NEGATIVE_INFINITY;
    return fullAtMs - (this.#burst - 1) * this.#everyMs;
  }

  /** Takes tokens, on credit if there are too few. Returns false, and takes none, if the key's bucket is empty. */
  take(key: Key, atMs: number, tokens = 1): boolean {
    if (atMs < this.readyMs(key)) return false;
    const fullAtMs = Math.max(atMs, this.#fullAtMs.get(key) ?? atMs);
    this.#fullAtMs.set(key, fullAtMs + tokens * this.#everyMs);
    return true;
  }
}
