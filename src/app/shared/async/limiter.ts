/** Default length limit of the queue. Further tasks fail with {@link BusyError}. */
const defaultWaitingMax = 1024;

/** Too many requests are queued for the same kind of work. The HTTP service responds with 503. */
export class BusyError extends Error {
  override readonly name = "BusyError";
  readonly statusCode = 503;
  constructor() {
    super("the host is busy: too many requests of this kind are queued; try again later");
  }
}

/** Runs a limited number of tasks at a time. Further ones wait in a FIFO queue. */
export class Limiter {
  readonly #slots: number;
  readonly #waitingMax: number;
  /** Bound: `waitingMax` (1024) tasks; further requests get 503. */
  readonly #waiting: (() => void)[] = [];
  #running = 0;

  /** `waitingMax` bounds the queue. It may be infinite if the caller bounds the waiting tasks itself. */
  constructor(slots: number, waitingMax: number = defaultWaitingMax) {
    this.#slots = slots;
    this.#waitingMax = waitingMax;
  }

  /** Runs `work` once a slot is free. Throws {@link BusyError} if the queue is full. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#slots) this.#running++;
    else await this.#waitForSlot();
    try {
      return await work();
    } finally {
      // The task that waited longest takes over this slot.
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }

  #waitForSlot(): Promise<void> {
    if (this.#waiting.length >= this.#waitingMax) throw new BusyError();
    return new Promise((resume) => {
      this.#waiting.push(resume);
    });
  }
}
