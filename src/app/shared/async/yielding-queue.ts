import { setImmediate } from "node:timers/promises";
import { Limiter } from "./limiter.ts";

/**
 * Runs indivisible tasks of about ten milliseconds, such as building a long page, one at a time. It yields to the event
 * loop before each task, so no number of untrusted requests can starve other work.
 */
export class YieldingQueue {
  readonly #limiter = new Limiter(1);

  /** Throws {@link BusyError} if too many tasks are queued. */
  run<T>(work: () => T | Promise<T>): Promise<T> {
    return this.#limiter.run(async () => {
      await setImmediate();
      return work();
    });
  }
}
