/** The longest time to wait for a notification, in milliseconds. `signal` ends the wait early. */
export interface Wait {
  readonly ms: number;
  readonly signal?: AbortSignal;
}

/**
 * Longest wait once the notifier is closed, milliseconds. It keeps loops that still run from blocking the event loop.
 */
const closedWaitMs = 20;

/** A condition variable: `notify` wakes all tasks that wait for a change of state. */
export class Notifier {
  /**
   * Bound: one per long-polling request (`httpWaitersMax` of each kind) and one per retrying task; `notify` empties it.
   */
  #waiters = new Set<() => void>();
  #isClosed = false;

  notify(): void {
    const waiters = this.#waiters;
    this.#waiters = new Set();
    for (const wake of waiters) wake();
  }

  /** Wakes all waiting tasks, and keeps later waits short. */
  close(): void {
    this.#isClosed = true;
    this.notify();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Waits until `condition()` holds, and then returns true. Returns false if the wait ends first. */
  async until(condition: () => boolean, { ms, signal }: Wait): Promise<boolean> {
    const deadline = performance.now() + ms;
    while (!condition()) {
      const remainingMs = deadline - performance.now();
      if (remainingMs <= 0 || signal?.aborted === true) return false;
      await this.next(remainingMs, signal);
      if (this.#isClosed) return condition();
    }
    return true;
  }

  /** As {@link until}, for the pause of a loop: it always yields, so a condition that stays true cannot freeze the host. */
  async pauseUntil(condition: () => boolean, wait: Wait): Promise<void> {
    if (condition()) await new Promise((resolve) => setImmediate(resolve));
    else await this.until(condition, wait);
  }

  /** Resolves at the next notification, after `waitMs`, or when `signal` aborts. */
  next(waitMs: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(wake);
        signal?.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, this.#isClosed ? Math.min(waitMs, closedWaitMs) : waitMs);
      this.#waiters.add(wake);
      signal?.addEventListener("abort", wake);
    });
  }
}
