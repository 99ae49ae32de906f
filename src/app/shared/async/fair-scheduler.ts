import { BusyError } from "./limiter.ts";

/** Time for which tasks run before the event loop polls for input again, milliseconds. */
const sliceMs = 10;
/** Longest time for which tasks wait while new connections keep arriving, milliseconds. */
const deferMsMax = 50;
/** The recorded usage of every client halves in this time, milliseconds. */
const halfLifeMs = 1000;
/** A client without waiting tasks is forgotten when its usage falls below this, milliseconds. */
const negligibleMs = 0.1;

/**
 * Shares the time of the event loop among clients. While there is time to spare, tasks run at once. Otherwise they
 * wait, and the client that has used the least time recently goes next. A task is charged for the time until it first
 * waits for I/O or a timer, so no caller has to estimate costs.
 */
export class FairScheduler {
  readonly #waitingMax: number;
  readonly #now: () => number;
  /**
   * Client → its waiting tasks, oldest first. No queue is empty. Bound: one task for each request in progress, plus one
   * new request per connection, up to `httpQueuedPerClientMax` per client; further requests get 503.
   */
  readonly #queues = new Map<string, (() => void)[]>();
  /**
   * Client → the time that its queued tasks took recently, milliseconds. Bound: the clients that had to wait in the
   * last few seconds; an entry halves every second and is dropped below 0.1 ms.
   */
  readonly #usage = new Map<string, number>();
  #decayedAtMs: number;
  /** When the first task of this loop iteration ran without waiting. */
  #immediateSinceMs: number | undefined;
  /** Since when tasks have been deferred for new connections. */
  #deferredSinceMs: number | undefined;
  #isInputPending = false;
  #isScheduled = false;

  /** `waitingMax` bounds the queue of each client. The caller bounds the clients that wait. */
  constructor(waitingMax: number, now: () => number = () => performance.now()) {
    this.#waitingMax = waitingMax;
    this.#now = now;
    this.#decayedAtMs = now();
  }

  /** Whether the caller may run a task now. If not, it must wait for {@link admit} or {@link acquire}. */
  tryEnter(): boolean {
    if (this.#queues.size > 0 || this.#isInputPending) return false;
    const nowMs = this.#now();
    this.#immediateSinceMs ??= nowMs;
    this.#schedule();
    return nowMs - this.#immediateSinceMs < sliceMs;
  }

  /** Resolves when the client may begin new work. Rejects with {@link BusyError} if its queue is full. */
  admit(client: string): Promise<void> {
    const isFull = (this.#queues.get(client)?.length ?? 0) >= this.#waitingMax;
    return isFull ? Promise.reject(new BusyError()) : this.acquire(client);
  }

  /** Resolves when the client may continue work that was admitted. Never rejects. */
  acquire(client: string): Promise<void> {
    const queue = this.#queues.get(client) ?? [];
    this.#queues.set(client, queue);
    this.#schedule();
    return new Promise((resume) => queue.push(resume));
  }

  /**
   * Lets the event loop poll again before the next task. Node accepts one connection in each loop iteration, so without
   * this, clients would wait in the kernel's backlog, first come first served, for one time slice each.
   */
  deferToInput(): void {
    this.#isInputPending = true;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => void this.#onIteration());
  }

  async #onIteration(): Promise<void> {
    if (!this.#shouldDefer()) await this.#runSlice();
    this.#immediateSinceMs = undefined;
    this.#isScheduled = false;
    if (this.#queues.size > 0) this.#schedule();
  }

  #shouldDefer(): boolean {
    const nowMs = this.#now();
    const sinceMs = this.#deferredSinceMs ?? nowMs;
    const shouldDefer =
      this.#isInputPending && this.#queues.size > 0 && nowMs - sinceMs < deferMsMax;
    this.#isInputPending = false;
    this.#deferredSinceMs = shouldDefer ? sinceMs : undefined;
    return shouldDefer;
  }

  async #runSlice(): Promise<void> {
    this.#decay();
    const endMs = this.#now() + sliceMs;
    do {
      const client = this.#leastServed();
      if (client === undefined) return;
      await this.#runNext(client);
    } while (this.#now() < endMs);
  }

  /** Among clients with equal usage, returns the one that began to wait first. */
  #leastServed(): string | undefined {
    let chosen: string | undefined;
    let leastMs = Number.POSITIVE_INFINITY;
    for (const client of this.#queues.keys()) {
      const usedMs = this.#usage.get(client) ?? 0;
      if (usedMs >= leastMs) continue;
      chosen = client;
      leastMs = usedMs;
    }
    return chosen;
  }

  async #runNext(client: string): Promise<void> {
    const queue = this.#queues.get(client) ?? [];
    const resume = queue.shift();
    if (queue.length === 0) this.#queues.delete(client);
    const startMs = this.#now();
    resume?.();
    await microtasksDone();
    this.#usage.set(client, (this.#usage.get(client) ?? 0) + this.#now() - startMs);
  }

  #decay(): void {
    const elapsedMs = this.#now() - this.#decayedAtMs;
    if (elapsedMs < halfLifeMs) return;
    this.#decayedAtMs += elapsedMs;
    const factor = 0.5 ** (elapsedMs / halfLifeMs);
    for (const [client, usedMs] of this.#usage) {
      if (usedMs * factor < negligibleMs) this.#usage.delete(client);
      else this.#usage.set(client, usedMs * factor);
    }
  }
}

/** Resolves when no microtask is left: Node runs a tick that a microtask requested only after all microtasks. */
function microtasksDone(): Promise<void> {
  return new Promise((resolve) => queueMicrotask(() => process.nextTick(resolve)));
}
