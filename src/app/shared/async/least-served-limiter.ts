interface QueuedTask {
  readonly received: number;
  readonly resume: () => void;
}

/**
 * Runs a limited number of tasks at a time. The client that has received the least goes next, so a new client catches
 * up with hundreds of others instead of waiting behind each of them. The caller bounds the waiting tasks.
 */
export class LeastServedLimiter {
  readonly #slots: number;
  /** Bound: one task per message stream, and `httpWaitersMax` bounds the streams. */
  readonly #waiting: QueuedTask[] = [];
  #running = 0;

  constructor(slots: number) {
    this.#slots = slots;
  }

  /** `received` is how much the task's client has received so far, in any unit. */
  async run<T>(received: number, work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#slots) this.#running++;
    else
      await new Promise<void>((resume) => {
        this.#waiting.push({ received, resume });
      });
    try {
      return await work();
    } finally {
      this.#release();
    }
  }

  /** Hands the slot of a finished task to the next one. */
  #release(): void {
    let least = 0;
    for (const [i, { received }] of this.#waiting.entries())
      if (received < (this.#waiting[least]?.received ?? 0)) least = i;
    const [next] = this.#waiting.splice(least, 1);
    if (next === undefined) this.#running--;
    else next.resume();
  }
}
