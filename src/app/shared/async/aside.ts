import { setImmediate } from "node:timers/promises";
import { Limiter } from "./limiter.ts";

/**
 * Runs pieces of work of some ten milliseconds that cannot be divided, such as building a long page. Before each, the
 * event loop does other work, however many strangers ask for such pieces at once.
 */
export class Aside {
  readonly #one = new Limiter(1);

  /** Throws {@link BusyError} if too many pieces wait. */
  run<T>(work: () => T | Promise<T>): Promise<T> {
    return this.#one.run(async () => {
      await setImmediate();
      return work();
    });
  }
}
