import { setTimeout as sleep } from "node:timers/promises";
import type { AcceptedBatch } from "../../../core/consensus/index.ts";
import type { SkipLeaf } from "../../../core/mirror/index.ts";
import type { BroadcastSubscriber, DeliveredMessages } from "../../../core/replica/index.ts";
import { hasLocalCode } from "../../shared/http/index.ts";
import { type EpochTrust, fetchSkips, type ServerPool } from "../verify/index.ts";

/** How often, and at what interval, a reader checks whether the network skipped a batch part that failed locally. */
const confirmation = { attempts: 20, intervalMs: 500 } as const;

/** The certified skips that a broadcast reader knows. They determine which client records get message indexes. */
export class ReaderSkips {
  readonly #pool: ServerPool;
  readonly #trust: EpochTrust;
  /** Commit → leaf index → skip. Bound: the skips that a quorum certified; none unless execution has a bug. */
  readonly #byCommit = new Map<number, Map<number, SkipLeaf>>();

  constructor(pool: ServerPool, trust: EpochTrust) {
    this.#pool = pool;
    this.#trust = trust;
  }

  /** Fetches the certified skips from all servers. */
  async refresh(signal: AbortSignal): Promise<void> {
    await fetchSkips(this.#pool.order, {
      trust: this.#trust,
      from: 0,
      signal,
      onPage: (page) => {
        for (const { skip, leafIndex } of page) {
          const known = this.#byCommit.get(skip.commit.index) ?? new Map<number, SkipLeaf>();
          this.#byCommit.set(skip.commit.index, known.set(leafIndex, skip));
        }
      },
    });
    signal.throwIfAborted();
  }

  /**
   * Feeds a batch to the subscriber. If execution fails, waits until the transparency log shows that the hosts skipped
   * the same part. Throws EXECUTION_FAILED if it does not.
   */
  async feed(
    subscriber: BroadcastSubscriber,
    batch: AcceptedBatch,
    signal: AbortSignal,
  ): Promise<readonly DeliveredMessages[]> {
    for (let attempt = 0; ; attempt++) {
      try {
        return subscriber.accept(batch, [...(this.#byCommit.get(batch.index)?.values() ?? [])]);
      } catch (error) {
        const isUnconfirmed = hasLocalCode(error, "EXECUTION_FAILED");
        if (!isUnconfirmed || attempt === confirmation.attempts) throw error;
      }
      if (attempt > 0) await sleep(confirmation.intervalMs, undefined, { signal });
      await this.refresh(signal);
    }
  }
}
