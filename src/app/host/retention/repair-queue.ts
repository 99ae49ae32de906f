import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, BoundedSet, type Digest } from "../../../core/base/index.ts";
import { type BlobStore, DiskFullError, type SizedBlob } from "../../../io/ports/index.ts";
import { Notifier, type Service } from "../../shared/async/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/** Backoff between passes that leave suspects, milliseconds. */
const retryMs = { firstMs: 1000, maxMs: 300_000 };
/** The next pass waits for at least this multiple of the last one's duration, up to `retryMs.maxMs`. */
const pauseFactor = 4;
const batchSize = 256;
/** Repairs that clients have asked for: how many run at once, and the pause after a failed one. */
const urgent = { max: 64, pauseMs: 1000 };
const reportedMax = 65_536;

interface RepairDeps {
  readonly blobs: Pick<BlobStore, "has" | "suspects" | "space">;
  /** Stores those of the blobs that a seed or another host has. */
  readonly supply: (blobs: readonly SizedBlob[]) => Promise<unknown>;
  readonly log: Log;
  readonly metrics: Pick<Metrics, "dropped">;
}

/** Repairs the suspects of the blob store until none is left: from their local copies, or else from other sources. */
export class RepairQueue implements Service {
  /** How many blobs were found to be missing or damaged. */
  losses = 0;
  readonly #deps: RepairDeps;
  readonly #added = new Notifier();
  /** Bound: `urgent.max` and `batchSize`. */
  readonly #active = new Set<Digest>();
  /** Bound: `urgent.max`. */
  readonly #urgent = new Set<Promise<unknown>>();
  readonly #reported = new BoundedSet<Digest>(reportedMax, "oldest");
  readonly #stop = new AbortController();
  #running: Promise<void> = Promise.resolve();
  #hasNews = false;

  constructor(deps: RepairDeps) {
    this.#deps = deps;
    setMaxListeners(0, this.#stop.signal);
  }

  start(): void {
    this.#deps.blobs.suspects.onAdded = () => {
      this.#hasNews = true;
      this.#added.notify();
    };
    this.#running = this.#run();
  }

  /** Resolves once no local copy is being read. Fetches end with the fetcher. */
  async stop(): Promise<void> {
    this.#stop.abort();
    this.#added.close();
    await Promise.all([this.#running, ...this.#urgent]);
  }

  /** Adds a needed blob that the store lacks, and tries to repair it at once. */
  request(blob: SizedBlob): void {
    const { blobs } = this.#deps;
    if (blobs.has(blob.digest) || this.#stop.signal.aborted) return;
    blobs.suspects.add(blob);
    if (this.#active.has(blob.digest) || this.#urgent.size >= urgent.max) return;
    const repairing = this.#repair([blob], urgent.pauseMs).finally(() =>
      this.#urgent.delete(repairing),
    );
    this.#urgent.add(repairing);
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    const backoff = new Backoff(retryMs);
    while (!signal.aborted) {
      if (this.#hasNews) backoff.reset();
      this.#hasNews = false;
      const startedMs = performance.now();
      const isDone = await this.#pass().catch((error: unknown) => this.#onError(error));
      await this.#pause(Math.min(retryMs.maxMs, pauseFactor * (performance.now() - startedMs)));
      const ms = isDone === true ? retryMs.maxMs : backoff.next();
      await this.#added.until(() => this.#hasNews, { ms, signal });
    }
  }

  #pause(ms: number): Promise<unknown> {
    return sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  /** Returns whether there was no suspect. */
  async #pass(): Promise<boolean> {
    let batch = [] as SizedBlob[];
    let isEmpty = true;
    for await (const blob of this.#deps.blobs.suspects.all()) {
      if (this.#stop.signal.aborted) break;
      isEmpty = false;
      if (batch.push(blob) < batchSize) continue;
      await this.#repair(batch);
      batch = [];
    }
    await this.#repair(batch);
    return isEmpty;
  }

  /** Never rejects. After a failure, the blobs are left alone for `pauseMs`. */
  async #repair(wanted: readonly SizedBlob[], pauseMs = 0): Promise<void> {
    const { blobs, supply } = this.#deps;
    const own = wanted.filter(({ digest }) => !this.#active.has(digest));
    const left = (): readonly SizedBlob[] =>
      own.filter(
        ({ digest }) => blobs.suspects.size(digest) !== undefined && !this.#stop.signal.aborted,
      );
    for (const { digest } of own) this.#active.add(digest);
    try {
      for (const { digest } of left()) await this.#recheck(digest);
      if (left().length > 0) await this.#untilStopped(supply(left()));
      if (left().length > 0 && pauseMs > 0) await this.#pause(pauseMs);
    } catch (error) {
      this.#onError(error);
    } finally {
      for (const { digest } of own) {
        this.#active.delete(digest);
        if (blobs.has(digest)) this.#reported.delete(digest);
      }
    }
  }

  async #recheck(digest: Digest): Promise<void> {
    const { blobs, log, metrics } = this.#deps;
    if (this.#stop.signal.aborted) return;
    if (!this.#reported.has(digest)) {
      this.#reported.add(digest);
      this.losses++;
      log.warn({ digest }, "a blob is missing or damaged; fetching it again");
      metrics.dropped.inc({ code: "BLOB_LOST" });
    }
    await blobs.suspects.recheck(digest).catch((error: unknown) => this.#onError(error));
  }

  #untilStopped(work: Promise<unknown>): Promise<unknown> {
    const { signal } = this.#stop;
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", resolve, { once: true });
      work.then(resolve, reject).finally(() => signal.removeEventListener("abort", resolve));
    });
  }

  #onError(error: unknown): void {
    if (error instanceof DiskFullError) this.#deps.blobs.space.report(error);
    if (!this.#stop.signal.aborted)
      this.#deps.log.warn({ reason: String(error) }, "cannot repair content; retrying");
  }
}
