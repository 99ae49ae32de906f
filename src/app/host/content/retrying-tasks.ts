import { StorageError } from "../../../io/ports/index.ts";
import type { Signal } from "../../shared/async/index.ts";
import type { Log } from "../telemetry/index.ts";
import { WrongSizeError } from "./wanted.ts";

/** Pause before work is tried again, milliseconds. It doubles with each failure. */
const retryMs = { first: 500, longest: 30_000 };

interface ErrandParts {
  readonly news: Signal;
  readonly log: Log;
  /** Ends the host. */
  readonly fatal: (error: unknown) => void;
}

/** Does work beside the loop that may fail for a while, such as fetching what no host has yet. */
export class Errands {
  readonly #of: ErrandParts;

  constructor(of: ErrandParts) {
    this.#of = of;
  }

  /**
   * Does work, and retries it until it succeeds or the news end. A storage error ends the host instead. An update with
   * wrong sizes is given up, since it can never be complete. News does not shorten the pauses: a busy network has some in
   * every round.
   */
  async run(what: string, work: () => Promise<void>): Promise<void> {
    const { news, log, fatal } = this.#of;
    let waitMs = retryMs.first;
    while (!news.isClosed) {
      try {
        return await work();
      } catch (error) {
        if (news.isClosed) return;
        log.error({ reason: String(error) }, `cannot ${what}`);
        if (error instanceof StorageError) return fatal(error);
        if (error instanceof WrongSizeError) return;
        await news.until(() => news.isClosed, { ms: waitMs });
        waitMs = Math.min(2 * waitMs, retryMs.longest);
      }
    }
  }
}
