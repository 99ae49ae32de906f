import { setMaxListeners } from "node:events";
import { Backoff, type Digest, limits, Prng } from "../../../core/base/index.ts";
import { type BlobStore, StorageError } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  type Bandwidth,
  defaultTimeoutMs,
  linkedAbort,
  withBandwidth,
} from "../../shared/http/index.ts";
import { hostPolicy } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import { AttemptLimit } from "./attempt-limit.ts";
import { BulkContent } from "./bulk-content.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import {
  type BlobFetchOptions,
  checkSize,
  dropUnneeded,
  failedRoundsMax,
  isAnyRequired,
  noBases,
} from "./fetch-options.ts";
import { FruitlessSources } from "./fruitless-sources.ts";
import { missingBlobs } from "./missing-blobs.ts";
import { SlowSourceBudget } from "./slow-source-budget.ts";
import type { Attempts, FetcherDeps } from "./source-transfers.ts";
import { SourceTransfers, swarmTimeoutMs } from "./source-transfers.ts";

/** Idle timeout for {@link FruitlessSources}, milliseconds. It allows for a new connection to a distant host. */
const lastTryMs = 1500;

/**
 * Only neighbours are tried, until this many consecutive rounds have each fetched less than a `share` of the missing
 * blobs.
 */
const lowProgress = { rounds: 2, share: 1 / 16 };
const isLowProgress = (before: number, after: number): boolean =>
  before - after < lowProgress.share * before;
const retryMs = { firstMs: 200, maxMs: 5000 };

interface Round {
  /** Consecutive rounds without progress before this one. */
  readonly failedRounds: number;
  readonly budget: SlowSourceBudget | undefined;
  readonly failsFast: boolean;
}

/** Fetches blobs by digest from any source. It stores only bytes that match their digest. */
export class BlobFetcher {
  readonly #blobs: BlobStore;
  readonly #sources: () => readonly string[];
  readonly #isOutage: FetcherDeps["isOutage"];
  readonly #log: Log;
  readonly #bandwidth: Bandwidth | undefined;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #stop = new AbortController();
  readonly #transfers: SourceTransfers;
  /** Large blobs that are being fetched in parts. Other hosts can already fetch the parts that have arrived. */
  readonly chunked: ChunkedDownloads;

  constructor(options: FetcherDeps) {
    // Each transfer and each pause adds a listener.
    setMaxListeners(0, this.#stop.signal);
    this.#blobs = options.blobs;
    this.#sources = options.sources;
    this.#isOutage = options.isOutage;
    this.#log = options.log;
    this.#bandwidth = options.bandwidth;
    this.#transfers = new SourceTransfers(options, this.#stop.signal);
    this.chunked = this.#transfers.chunked;
  }

  stop(): void {
    this.#stop.abort();
  }

  get isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /** See {@link BulkContent.bufferedBytes}. */
  bufferedBytes(digest: Digest): number {
    return this.#transfers.bulk.bufferedBytes(digest);
  }

  /**
   * Makes one attempt to fetch a large blob of an update that is not ordered yet. Returns whether the blob is stored.
   */
  async fetchEarly(
    source: string,
    blob: { readonly digest: Digest; readonly size: number; readonly by: string },
  ): Promise<boolean> {
    try {
      if (blob.size > limits.packedBlobBytesMax)
        await withBandwidth(this.#bandwidth, () =>
          this.#transfers.large.fetchEarly(source, blob, swarmTimeoutMs),
        );
    } catch (error) {
      if (error instanceof StorageError) throw error;
      // The fault may be the publisher's rather than the source's.
      this.#log.debug({ source, reason: String(error) }, "content: an early fetch failed");
    }
    return this.#blobs.has(blob.digest);
  }

  /** Fetches all of `wanted`: from the hinted source first, then from the others in random order. */
  fetch(wanted: Iterable<readonly [Digest, number]>, options: BlobFetchOptions): Promise<void> {
    return withBandwidth(this.#bandwidth, () => this.#fetch(wanted, options));
  }

  async #fetch(
    wanted: Iterable<readonly [Digest, number]>,
    {
      hint,
      changes,
      update,
      bases = noBases,
      isNeeded = () => true,
      isWanted = () => true,
      isOptional = false,
      isSwarmOnly = false,
      failsFast = false,
    }: BlobFetchOptions,
  ): Promise<void> {
    let failedRounds = 0;
    let lowProgressRounds = 0;
    const backoff = new Backoff(retryMs);
    // The shortest delay is only for rounds that made progress.
    backoff.next();
    // Only a hinted source has content that the others are about to get, so only then is it worth polling them.
    const budget =
      hint === undefined ? undefined : new SlowSourceBudget(this.#blobs, this.#sources);
    const limit = new AttemptLimit({
      sources: this.#sources,
      isWanted,
      isNeeded: (digest) => isNeeded(digest, "best-effort"),
      onOverdue: () => this.#transfers.large.abortTransfersOf(changes),
    });
    const shared = { bases, changes, limit, isNeeded };
    let missing = await this.#missing(wanted);
    if (update !== undefined && missing.size > 0) {
      await runInSlices(dropUnneeded(missing, isNeeded, "best-effort"));
      // A prefetch waits for content that is yet to come.
      const mayBeDropped = async (): Promise<boolean> =>
        !isOptional && !(await runInSlices(isAnyRequired(missing, isNeeded)));
      await this.#transfers.fetchFromSwarm(update, {
        ...shared,
        missing,
        isWanted,
        isOptional,
        mayBeDropped,
      });
    }
    while (missing.size > 0 && !isSwarmOnly && !this.isStopped && isWanted()) {
      const before = missing.size;
      const sources = this.#order(hint, lowProgressRounds);
      failedRounds = await this.#runRound({ ...shared, missing }, sources, {
        failedRounds,
        budget,
        failsFast,
      });
      lowProgressRounds = isLowProgress(before, missing.size) ? lowProgressRounds + 1 : 0;
      if (failedRounds === 0) backoff.reset();
      if (missing.size === 0) return;
      await this.#sleep(backoff.next());
      // A publisher may have uploaded some of it in the meantime.
      missing = await this.#missing(missing);
    }
  }

  /** Tries each source once. Returns the number of consecutive rounds without progress. */
  async #runRound(
    shared: Attempts,
    sources: readonly string[],
    { failedRounds, budget, failsFast }: Round,
  ): Promise<number> {
    const { missing, isNeeded } = shared;
    await runInSlices(dropUnneeded(missing, isNeeded, "best-effort"));
    const before = missing.size;
    const attempts = failedRounds < failedRoundsMax ? shared : { ...shared, bases: noBases };
    const coversAllSources = this.#sources().every((source) => sources.includes(source));
    const { unresponsive, failed } = await this.#fetchWithShortTimeout(sources, attempts);
    const mayGiveUp =
      coversAllSources && (failsFast || this.#isOutage?.(failed, failedRounds) !== true);
    if (mayGiveUp && this.#transfers.fruitless.excuses(failed, this.#sources()))
      await this.#tryOnceMore(failed, shared);
    // Slow sources get the long timeout only when no other source is left.
    const isLastResort = coversAllSources && isLowProgress(before, missing.size);
    const slow = isLastResort ? unresponsive : [];
    const startedMs = performance.now();
    const ranToEnd = await this.#fetchFromSlowSources(slow, attempts, budget);
    if (missing.size < before) return 0;
    if (!ranToEnd) return failedRounds;
    if (mayGiveUp) await this.#giveUpIfDue(shared, { failed, rounds: failedRounds + 1, startedMs });
    return failedRounds + 1;
  }

  /** No source that responds has the rest. Gives up best-effort content once those that failed have had their time. */
  async #giveUpIfDue(
    { missing, isNeeded }: Attempts,
    { failed, rounds, startedMs }: { failed: readonly string[]; rounds: number; startedMs: number },
  ): Promise<void> {
    if (failed.length === 0 || rounds >= failedRoundsMax)
      await runInSlices(dropUnneeded(missing, isNeeded, "required"));
    if (rounds === failedRoundsMax || performance.now() - startedMs >= defaultTimeoutMs)
      this.#transfers.fruitless.add(failed);
  }

  /** Gives up best-effort content, unless one of these sources has recovered during its backoff and supplies a blob. */
  async #tryOnceMore(sources: readonly string[], attempts: Attempts): Promise<void> {
    const { missing, isNeeded } = attempts;
    const before = missing.size;
    const required = new Map(missing);
    await runInSlices(dropUnneeded(required, isNeeded, "required"));
    if (required.size === before) return;
    for (const source of sources) {
      await this.#transfers.attempt(source, {
        ...attempts,
        bases: noBases,
        timeoutMs: lastTryMs,
        isStrict: true,
      });
      if (missing.size < before || this.isStopped) return;
    }
    for (const digest of missing.keys()) if (!required.has(digest)) missing.delete(digest);
  }

  /** Tries the sources in order with a short timeout. Returns those that failed, and those of them in backoff. */
  async #fetchWithShortTimeout(
    sources: readonly string[],
    attempts: Attempts,
  ): Promise<{ readonly unresponsive: readonly string[]; readonly failed: readonly string[] }> {
    const unresponsive: string[] = [];
    const failed: string[] = [];
    for (const source of sources) {
      if (attempts.missing.size === 0 || this.isStopped) return { unresponsive, failed: sources };
      const request = {
        ...attempts,
        timeoutMs: hostPolicy.firstTry.timeoutMs,
        isStrict: this.#transfers.dropsSlowSources,
      };
      if (
        !this.#transfers.ranking.isAvoided(source) &&
        (await this.#transfers.attempt(source, request))
      )
        continue;
      failed.push(source);
      // Checked now, because a first backoff delay may expire before the round ends.
      if (this.#transfers.ranking.isAvoided(source)) unresponsive.push(source);
    }
    return { unresponsive, failed };
  }

  /**
   * Tries slow sources with a long timeout. Returns false if an attempt was aborted because the content appeared
   * elsewhere.
   */
  async #fetchFromSlowSources(
    sources: readonly string[],
    attempts: Attempts,
    budget: SlowSourceBudget | undefined,
  ): Promise<boolean> {
    const { missing } = attempts;
    for (const source of budget?.order(sources) ?? sources) {
      if (missing.size === 0 || this.isStopped) break;
      const { signal, abort, end } = linkedAbort(this.#stop.signal);
      if (this.#transfers.dropsSlowSources)
        budget?.untilExhausted(source, missing, signal).then(abort, abort);
      try {
        await this.#transfers.attempt(source, { ...attempts, timeoutMs: defaultTimeoutMs, signal });
        if (signal.aborted) return false;
      } finally {
        abort();
        end();
      }
    }
    return true;
  }

  async #missing(wanted: Iterable<readonly [Digest, number]>): Promise<Map<Digest, number>> {
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, wanted));
    if (mismatch !== undefined) checkSize(mismatch.digest, mismatch.stored, mismatch.claimed);
    return missing;
  }

  /** The sources to try, in order. The first rounds use only neighbours, to spare the sources that every host knows. */
  #order(hint: string | undefined, lowProgressRounds: number): readonly string[] {
    const neighbours = this.#transfers.swarm?.neighbours ?? [];
    const useOnlyNeighbours = neighbours.length > 0 && lowProgressRounds < lowProgress.rounds;
    const others = useOnlyNeighbours ? [] : this.#random.shuffled(this.#sources());
    return [...new Set([...(hint === undefined ? [] : [hint]), ...neighbours, ...others])];
  }

  #sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      const done = (): void => {
        clearTimeout(timer);
        this.#stop.signal.removeEventListener("abort", done);
        resolve();
      };
      const timer = setTimeout(done, ms * (0.5 + Math.random()));
      this.#stop.signal.addEventListener("abort", done);
    });
  }
}
