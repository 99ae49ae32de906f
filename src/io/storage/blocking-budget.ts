/** A call that takes longer has waited for the disk, milliseconds. */
const cachedMsMax = 0.5;
/** The share of the time for which such calls may block the event loop, and what they may save up, milliseconds. */
const allowance = { share: 0.02, savedMs: 10 };

/**
 * Decides whether a short read may block the event loop. From the page cache, it takes a tenth of a round trip through
 * the thread pool. Node cannot ask whether a page is cached, so this measures the calls.
 */
export class BlockingBudget {
  readonly #now: () => number;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Returns `undefined` if the budget is spent or the call fails. The caller then uses the thread pool, and reports errors. */
  attempt<T>(call: () => T): T | undefined {
    const startMs = this.#now();
    if (startMs < this.#pausedUntilMs) return undefined;
    try {
      return call();
    } catch {
      return undefined;
    } finally {
      const tookMs = this.#now() - startMs;
      const sinceMs = Math.max(this.#pausedUntilMs, startMs - allowance.savedMs / allowance.share);
      if (tookMs > cachedMsMax) this.#pausedUntilMs = sinceMs + tookMs / allowance.share;
    }
  }
}
