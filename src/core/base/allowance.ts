import { assert } from "./assert.ts";

/**
 * A rate limit per cause: `atOnce` in a burst, and one more every `everyMs` milliseconds. A cause that uses up its
 * share leaves those of the others untouched.
 */
export class Allowance<Cause> {
  readonly #everyMs: number;
  readonly #atOnce: number;
  /** Cause → when its bucket is full again, milliseconds. Bound: one time per cause: writers, or the host itself. */
  readonly #usedMs = new Map<Cause, number>();

  constructor(share: { readonly everyMs: number; readonly atOnce: number }) {
    assert(share.everyMs > 0, "a share is used up after a while");
    assert(share.atOnce >= 1, "a share has room for one");
    this.#everyMs = share.everyMs;
    this.#atOnce = share.atOnce;
  }

  /** When the cause may take another one, milliseconds. */
  readyMs(cause: Cause): number {
    const usedMs = this.#usedMs.get(cause);
    if (usedMs === undefined) return Number.NEGATIVE_INFINITY;
    return usedMs - (this.#atOnce - 1) * this.#everyMs;
  }

  /** Takes one for the cause. Returns false if its share is used up. */
  take(cause: Cause, atMs: number): boolean {
    if (atMs < this.readyMs(cause)) return false;
    const usedMs = Math.max(atMs, this.#usedMs.get(cause) ?? atMs);
    this.#usedMs.set(cause, usedMs + this.#everyMs);
    return true;
  }
}
