import { BusyError } from "./limiter.ts";

/** Default length limit of each client's queue. Further tasks fail with {@link BusyError}. */
const defaultWaitingMax = 1024;

/**
 * Runs a limited number of tasks at a time, and gives free slots to the waiting clients in round-robin order. A single
 * client can use all slots. The caller bounds the number of waiting clients.
 */
export class FairLimiter {
  readonly #slots: number;
  readonly #waitingMax: number;
  /**
   * Client → its waiting tasks, oldest first. The first client is next, and no queue is empty. Bound: `waitingMax`
   * (1024) tasks per client; further requests get 503.
   */
  readonly #queues = new Map<string, (() => void)[]>();
  #running = 0;

  /** `waitingMax` bounds the queue of each client. It may be infinite if the caller bounds the waiting tasks itself. */
  constructor(slots: number, waitingMax: number = defaultWaitingMax) {
    this.#slots = slots;
    this.#waitingMax = waitingMax;
  }

  /** Runs `work` once it has a slot. Throws {@link BusyError} if the queue of this client is full. */
  async run<T>(client: string, work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#slots) this.#running++;
    else await this.#waitForSlot(client);
    try {
      return await work();
    } finally {
      this.#release();
    }
  }

  #waitForSlot(client: string): Promise<void> {
    const queue = this.#queues.get(client) ?? [];
    if (queue.length >= this.#waitingMax) throw new BusyError();
    this.#queues.set(client, queue);
    return new Promise((resume) => queue.push(resume));
  }

  #release(): void {
    const [next] = this.#queues;
    if (next === undefined) {
      this.#running--;
      return;
    }
    const [client, queue] = next;
    const resume = queue.shift();
    this.#queues.delete(client);
    if (queue.length > 0) this.#queues.set(client, queue);
    resume?.();
  }
}
