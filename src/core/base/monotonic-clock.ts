import { assert } from "./assert.ts";

/** A clock that never goes back. It compensates for backward jumps of the caller's clock. */
export class MonotonicClock {
  #lastMs = Number.NEGATIVE_INFINITY;
  /** Sum of all backward jumps so far, milliseconds. */
  #jumpedMs = 0;

  /** Converts the current time of the caller's clock. */
  read(nowMs: number): number {
    assert(Number.isFinite(nowMs), "a clock shows a time");
    if (nowMs < this.#lastMs) this.#jumpedMs += this.#lastMs - nowMs;
    this.#lastMs = nowMs;
    return nowMs + this.#jumpedMs;
  }

  /** The result of the last {@link read}. */
  get latestMs(): number {
    return this.#lastMs + this.#jumpedMs;
  }

  /** Converts a time of this clock to what the caller's clock will show then. */
  toCaller(monotonicMs: number): number {
    return monotonicMs - this.#jumpedMs;
  }
}
