import { setImmediate } from "node:timers/promises";
import { FairLimiter } from "./fair-limiter.ts";

/**
 * Runs indivisible tasks of about ten milliseconds, such as building a long page, one at a time. It yields to the event
 * loop before each task, so no number of untrusted requests can starve other work.
 */
export class YieldingQueue {
  readonly #limiter = new FairLimiter(1);

  /** Clients take turns. Throws {@link BusyError} if one has too many tasks queued. */
  run<T>(work: () => T | Promise<T>, client = ""): Promise<T> {
    return this.#limiter.run(client, async () => {
      await setImmediate();
      return work();
    });
  }
}
