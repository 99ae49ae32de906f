/** The first and the longest delay of a {@link Backoff}, in milliseconds. */
export interface BackoffOptions {
  readonly firstMs: number;
  readonly maxMs: number;
}

/** Exponential backoff. It only computes delays; the caller waits. */
export class Backoff {
  readonly #options: BackoffOptions;
  #nextMs: number;

  constructor(options: BackoffOptions) {
    this.#options = options;
    this.#nextMs = options.firstMs;
  }

  /** Returns the delay before the next attempt, and doubles the following one up to `maxMs`. */
  next(): number {
    const delayMs = Math.min(this.#nextMs, this.#options.maxMs);
    this.#nextMs = 2 * delayMs;
    return delayMs;
  }

  /** Starts again at `firstMs`, after a success. */
  reset(): void {
    this.#nextMs = this.#options.firstMs;
  }
}
