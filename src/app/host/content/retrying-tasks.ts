import { Backoff } from "../../../core/base/index.ts";
import { type BlobSpace, DiskFullError, StorageError } from "../../../io/ports/index.ts";
import type { Notifier } from "../../shared/async/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Backoff before a task is retried, milliseconds. It doubles with each failure. */
const retryMs = { firstMs: 500, maxMs: 30_000 };

interface RetryingTasksDeps {
  readonly notifier: Notifier;
  readonly log: Log;
  readonly space: Pick<BlobSpace, "report">;
  /** Shuts the host down. */
  readonly fatal: (error: unknown) => void;
}

/**
 * Runs background tasks that may fail for a while, such as a fetch that no host can serve yet, and retries them with
 * exponential backoff.
 */
export class RetryingTasks {
  readonly #deps: RetryingTasksDeps;

  constructor(deps: RetryingTasksDeps) {
    this.#deps = deps;
  }

  /**
   * Retries `work` until it succeeds or the notifier is closed. A storage error other than a full disk shuts the host down instead.
   * Notifications do not shorten the backoff: a busy network has some in every round.
   */
  async run(description: string, work: () => Promise<void>): Promise<void> {
    const { notifier, log, fatal } = this.#deps;
    const backoff = new Backoff(retryMs);
    while (!notifier.isClosed) {
      try {
        return await work();
      } catch (error) {
        if (notifier.isClosed) return;
        log.error({ reason: String(error) }, `cannot ${description}`);
        if (error instanceof DiskFullError) this.#deps.space.report(error);
        else if (error instanceof StorageError) return fatal(error);
        await notifier.until(() => notifier.isClosed, { ms: backoff.next() });
      }
    }
  }
}
