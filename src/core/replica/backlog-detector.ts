/** Batches that wait for execution, the running one included, from which a host is backlogged. */
const batchesMin = 2;
/** Time after which execution that only waits for a change list holds nothing up any more, milliseconds. */
const waitMsMax = 1000;

/** The state of execution. */
export interface ExecutionProgress {
  readonly backlog: number;
  readonly isBusy: boolean;
  /** Index of the last executed batch. */
  readonly executed: number;
}

/**
 * Detects that ordering runs ahead of this host's execution. The budget of a commit bounds one batch, and a batch is
 * ordered in milliseconds. So the host's submissions then wait, and share the budget of one later batch.
 */
export class BacklogDetector {
  #executed = 0;
  /** Since when a long backlog waits for one change list; infinite if it does not. */
  #waitsSinceMs = Number.POSITIVE_INFINITY;
  /** When the result of {@link poll} changes by itself; infinite if it does not. */
  wakeAtMs: number = Number.POSITIVE_INFINITY;

  /** Returns whether the host is backlogged. */
  poll({ backlog, isBusy, executed }: ExecutionProgress, atMs: number): boolean {
    const isLong = backlog >= batchesMin;
    if (!isLong || isBusy || executed !== this.#executed)
      this.#waitsSinceMs = Number.POSITIVE_INFINITY;
    if (isLong && !isBusy) this.#waitsSinceMs = Math.min(this.#waitsSinceMs, atMs);
    this.#executed = executed;
    const endMs = this.#waitsSinceMs + waitMsMax;
    this.wakeAtMs = endMs > atMs ? endMs : Number.POSITIVE_INFINITY;
    return isLong && endMs > atMs;
  }
}
