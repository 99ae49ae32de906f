import { BusyError } from "./limiter.ts";

/** Limit on the total size of the change lists whose content is fetched concurrently for one publisher, bytes. */
export const fetchingBytesMax = 64 * 1024 * 1024;

interface Queue {
  size: number;
  readonly waiting: { readonly size: number; readonly resume: () => void }[];
}

/** What ends the wait of a task for its turn. It then rejects with a {@link BusyError}. */
interface Wait {
  readonly signal?: AbortSignal | undefined;
}

/**
 * Runs tasks in a separate queue for each key, such as a publisher, so a task that hangs delays no other key. Tasks of
 * one key run concurrently up to a total size; a larger task runs alone.
 */
export class FairQueue<Key> {
  readonly #sizeMax: number;
  /** Keys with running tasks. Bound: the publishers whose content is being fetched; an empty queue is removed. */
  readonly #queues = new Map<Key, Queue>();

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
  }

  async run<T>(key: Key, size: number, work: () => Promise<T>, wait: Wait = {}): Promise<T> {
    const queue = this.#queues.get(key) ?? { size: 0, waiting: [] };
    this.#queues.set(key, queue);
    if (queue.waiting.length > 0 || !this.#fits(queue, size)) await this.#wait(queue, size, wait);
    else queue.size += size;
    try {
      return await work();
    } finally {
      queue.size -= size;
      this.#startWaiting(queue);
      if (queue.size === 0 && queue.waiting.length === 0) this.#queues.delete(key);
    }
  }

  #wait(queue: Queue, size: number, { signal }: Wait): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (settle: () => void): void => {
        signal?.removeEventListener("abort", giveUp);
        settle();
      };
      const task = { size, resume: () => end(resolve) };
      const giveUp = (): void => {
        queue.waiting.splice(queue.waiting.indexOf(task), 1);
        end(() => reject(new BusyError()));
        this.#startWaiting(queue);
      };
      queue.waiting.push(task);
      if (signal?.aborted === true) giveUp();
      else signal?.addEventListener("abort", giveUp);
    });
  }

  #fits(queue: Queue, size: number): boolean {
    return queue.size === 0 || queue.size + size <= this.#sizeMax;
  }

  #startWaiting(queue: Queue): void {
    for (let next = queue.waiting[0]; next !== undefined; next = queue.waiting[0]) {
      if (!this.#fits(queue, next.size)) return;
      queue.waiting.shift();
      queue.size += next.size;
      next.resume();
    }
  }
}
