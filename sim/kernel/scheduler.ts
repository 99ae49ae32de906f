import { EventQueue } from "./event-queue.ts";

interface Event {
  readonly atMs: number;
  readonly order: number;
  run: (() => void) | undefined;
}

/** Waits until all pending promises have run. Nothing in this world waits for anything else. */
function drainMicrotasks(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Virtual time, milliseconds, and the events that are scheduled in it. */
export class Scheduler {
  readonly #queue = new EventQueue<Event>();
  #seq = 0;
  #nowMs = 0;
  /** Number of events that ran. */
  count = 0;

  get nowMs(): number {
    return this.#nowMs;
  }

  /** Runs `run` after `ms` milliseconds. Returns a function that cancels it. */
  after(ms: number, run: () => void): () => void {
    const event: Event = { atMs: this.#nowMs + Math.max(0, ms), order: this.#seq++, run };
    this.#queue.push(event);
    return () => {
      event.run = undefined;
    };
  }

  /** Drops all events, and with them what their callbacks refer to. */
  async clear(): Promise<void> {
    await drainMicrotasks();
    while (this.#queue.next !== undefined) this.#queue.pop();
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.after(ms, resolve));
  }

  /**
   * Runs all events up to `untilMs`. Calls `afterEach` when everything that an event triggered is done; `false` stops
   * the run.
   */
  async run(untilMs: number, afterEach: () => boolean): Promise<void> {
    await drainMicrotasks();
    for (let next = this.#queue.next; next !== undefined; next = this.#queue.next) {
      if (next.atMs > untilMs) break;
      this.#queue.pop();
      const { run } = next;
      if (run === undefined) continue;
      this.#nowMs = next.atMs;
      this.count++;
      run();
      await drainMicrotasks();
      if (!afterEach()) return;
    }
    this.#nowMs = Math.max(this.#nowMs, untilMs);
  }
}
