/** How long a request waits for news at most, in milliseconds. `signal` ends the wait early. */
export interface Wait {
  readonly ms: number;
  readonly signal?: AbortSignal;
}

/**
 * Longest wait after the signal is closed, milliseconds. It keeps loops that still run from blocking the event loop.
 */
const lastWaitMs = 20;

/** Wakes all tasks that wait for news. */
export class Signal {
  /** Bound: one per waiting request (`httpWaitersMax` of each kind) and per own task that retries; news wakes all. */
  #waiters = new Set<() => void>();
  #isClosed = false;

  notify(): void {
    const waiters = this.#waiters;
    this.#waiters = new Set();
    for (const wake of waiters) wake();
  }

  /** Ends the news: wakes all waiting tasks, and keeps later waits short. */
  close(): void {
    this.#isClosed = true;
    this.notify();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Waits until `isTrue()` holds, and returns true then. Returns false if the wait ends before. */
  async until(isTrue: () => boolean, { ms, signal }: Wait): Promise<boolean> {
    const deadline = performance.now() + ms;
    while (!isTrue()) {
      const left = deadline - performance.now();
      if (left <= 0 || signal?.aborted === true) return false;
      await this.next(left, signal);
      if (this.#isClosed) return isTrue();
    }
    return true;
  }

  /** Resolves at the next news, after `waitMs`, or when `signal` aborts. */
  next(waitMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, this.#isClosed ? Math.min(waitMs, lastWaitMs) : waitMs);
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }
}
