import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, type Digest, readBigEndian } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { ContentFetcher, RetryingTasks } from "../content/index.ts";
import { backfillChangeLists, type ContentManager } from "../retention/index.ts";
import type { Archive, HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Interval at which the backfill checks whether what it waits for has arrived, milliseconds. */
const pollEveryMs = 500;
/** Backoff between requests for what only an unresponsive source may still have. */
const retryMs = { firstMs: 1000, maxMs: 3_600_000 };

/** A source that returns with the old batches may also have the change lists and files that no other had. */
type NextPass = "done" | "after a backoff" | "after the batches";

interface BackfillDeps {
  readonly network: Network;
  readonly config: Pick<Config, "retain">;
  readonly store: HostStore;
  readonly archive: Archive;
  readonly content: ContentManager;
  readonly fetcher: ContentFetcher;
  readonly takedowns: { isWithheldEverywhere(content: Digest): boolean };
  readonly tasks: RetryingTasks;
  readonly isWriter: boolean;
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
}

/**
 * Fetches the change lists, directories and content that a host would have if it had not started from a snapshot. The
 * old batches come by the sync loop, once {@link wantsHistory} holds.
 */
export class Backfill implements Service {
  readonly #deps: BackfillDeps;
  readonly #stop = new AbortController();
  #running: Promise<void> = Promise.resolve();
  /** Whether the newest content is stored, so that old batches no longer compete with it. */
  wantsHistory = false;

  constructor(deps: BackfillDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#running = this.#run().catch((error: unknown) => {
      if (!this.#isStopped) this.#deps.fatal(error);
    });
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  get #isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  async #pause(ms: number): Promise<void> {
    await sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  async #run(): Promise<void> {
    const { archive, config, content, store } = this.#deps;
    const stored = store.state.get(stateKeys.firstHeight);
    if (stored !== undefined || store.past.until !== undefined) store.past.lacksContent = true;
    const directoriesFrom = config.retain.heights === "all" ? archive.directoriesFrom : 0;
    if (!store.past.lacksContent && directoriesFrom === 0) return;
    const height = stored === undefined ? directoriesFrom : readBigEndian(stored);
    // The newest content comes first. Later heights arrive through normal replication.
    await this.#until(() => content.height >= height);
    this.wantsHistory = store.past.lacksContent && config.retain.history === "all";
    if (!this.wantsHistory && !this.#isStopped) store.past.markComplete();
    await this.#until(() => !store.past.isBackfilling);
    await this.#repeatPasses(height);
  }

  async #repeatPasses(height: number): Promise<void> {
    const { tasks, store } = this.#deps;
    const backoff = new Backoff(retryMs);
    while (!this.#isStopped) {
      let next = "done" as NextPass;
      const startedMs = performance.now();
      await tasks.run("fetch the past", async () => {
        next = await this.#fetchPast(height);
      });
      if (next === "done" || this.#isStopped) return;
      if (next === "after the batches") await this.#until(() => store.past.until === undefined);
      else await this.#pauseAfter(performance.now() - startedMs, backoff);
    }
  }

  /** A pass walks the retained trees, so a large host must not repeat it at once. */
  #pauseAfter(passMs: number, backoff: Backoff): Promise<void> {
    const delayMs = Math.round(backoff.next() + 4 * passMs);
    this.#deps.log.info(
      { retryMs: delayMs },
      "a source that may have more of the past does not respond",
    );
    return this.#pause(delayMs);
  }

  async #until(holds: () => boolean): Promise<void> {
    while (!holds() && !this.#isStopped) await this.#pause(pollEveryMs);
  }

  async #fetchPast(height: number): Promise<NextPass> {
    const { content, fetcher, network, store, isWriter, log } = this.#deps;
    const hasBatches = store.past.until === undefined;
    // The transparency log had this size when the current epoch began.
    const size = this.wantsHistory ? (network.parent?.at.size ?? 0) : 0;
    const hasLists = await backfillChangeLists({ ...this.#deps, blobs: store.blobs }, size);
    if (this.#isStopped) return "done";
    const { directories } = await content.fetchRetained(this.#stop.signal);
    if (this.#isStopped || fetcher.isStopped) return "done";
    if (directories !== "none-responded" || isWriter)
      store.state.write([[stateKeys.firstHeight, undefined]]);
    // The source of the old batches keeps their lists too.
    if (!["complete", "all-responded"].includes(directories) || (hasBatches && !hasLists))
      return "after a backoff";
    log.info({ height }, "everything that is kept of the past is here");
    store.past.lacksContent = !hasBatches;
    return hasBatches ? "done" : "after the batches";
  }
}
