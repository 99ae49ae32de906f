/** Longest queue of waiting requests. Further ones fail with {@link BusyError}. */
const waitingDefault = 1024;

/** Too many requests wait for the same work. The HTTP service answers 503. */
export class BusyError extends Error {
  override readonly name = "BusyError";
  readonly statusCode = 503;
  constructor() {
    super("too many requests for this are waiting; try again later");
  }
}

/** Runs a limited number of tasks at a time. Further ones wait in a FIFO queue. */
export class Limiter {
  readonly #most: number;
  readonly #waitingMax: number;
  /** Bound: `waitingMax` (1024) per place; further tasks get 503. */
  readonly #waiting: (() => void)[] = [];
  #running = 0;

  /** `waitingMax` bounds the queue. It may be infinite if the caller bounds the waiting tasks itself. */
  constructor(most: number, waitingMax: number = waitingDefault) {
    this.#most = most;
    this.#waitingMax = waitingMax;
  }

  /** Runs `work` when its turn comes. Throws {@link BusyError} if the queue is full. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#most) this.#running++;
    else await this.#turn();
    try {
      return await work();
    } finally {
      // The task that waited longest takes over this slot.
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }

  #turn(): Promise<void> {
    if (this.#waiting.length >= this.#waitingMax) throw new BusyError();
    return new Promise((go) => {
      this.#waiting.push(go);
    });
  }
}
