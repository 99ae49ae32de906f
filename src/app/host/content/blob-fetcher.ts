import { setMaxListeners } from "node:events";
import { Backoff, type Digest, limits, Prng } from "../../../core/base/index.ts";
import { type BlobStore, StorageError } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  type Bandwidth,
  defaultTimeoutMs,
  TrialSchedule,
  withBandwidth,
} from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import { BulkContent } from "./bulk-content.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import {
  type BlobFetchOptions,
  briefTimeouts,
  checkSize,
  dropUnneeded,
  failedRoundsMax,
  isAnyRequired,
  noBases,
  patientTimeouts,
  type SourceTimeouts,
} from "./fetch-options.ts";
import { FruitlessSources } from "./fruitless-sources.ts";
import { missingBlobs } from "./missing-blobs.ts";
import type { Attempts, FetcherDeps } from "./source-transfers.ts";
import { SourceTransfers, swarmTimeoutMs } from "./source-transfers.ts";

/** Idle timeout for {@link FruitlessSources}, milliseconds. It allows for a new connection to a distant host. */
const lastTryMs = 1500;

/**
 * Only neighbours are tried, until this many consecutive rounds have each fetched less than a `share` of the missing
 * blobs, and for at most `roundsMax` rounds in all.
 */
const lowProgress = { rounds: 2, share: 1 / 16, roundsMax: 12 };
const isLowProgress = (before: number, after: number): boolean =>
  before - after < lowProgress.share * before;
const retryMs = { firstMs: 200, maxMs: 5000 };

/** What the rounds of one fetch have achieved so far. */
interface Rounds {
  count: number;
  /** Consecutive rounds that stored no blob, and that stored few. */
  failed: number;
  lowProgress: number;
  /** Those of the former in which a source failed. Deltas may be the cause. */
  faulty: number;
  /** Whether the last round received anything. A source that has lied is used again only after one that did not. */
  hasReceived: boolean;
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
    const rounds: Rounds = { count: 0, failed: 0, lowProgress: 0, faulty: 0, hasReceived: false };
    const backoff = new Backoff(retryMs);
    // The shortest delay is only for rounds that made progress.
    backoff.next();
    const shared = {
      bases,
      changes,
      isNeeded,
      trials: new TrialSchedule(),
      liars: new Set<string>(),
      unreliable: new Set<string>(),
    };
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
      await this.#runRound({ ...shared, missing }, rounds, { hint, isWanted, failsFast });
      rounds.count++;
      rounds.lowProgress = isLowProgress(before, missing.size) ? rounds.lowProgress + 1 : 0;
      if (rounds.failed === 0) backoff.reset();
      if (missing.size === 0 || this.isStopped) return;
      await this.#sleep(backoff.next());
      // A publisher may have uploaded some of it in the meantime.
      missing = await this.#missing(missing);
    }
  }

  /** Tries each source once. */
  async #runRound(
    shared: Attempts,
    rounds: Rounds,
    {
      hint,
      isWanted,
      failsFast,
    }: { hint: string | undefined; isWanted: () => boolean; failsFast: boolean },
  ): Promise<void> {
    const { missing, isNeeded, liars } = shared;
    await runInSlices(dropUnneeded(missing, isNeeded, "best-effort"));
    const before = missing.size;
    if (before === 0) return;
    const isRequired = await runInSlices(isAnyRequired(missing, isNeeded));
    const timeoutsFor = (source: string): SourceTimeouts =>
      isRequired ? patientTimeouts : this.#bestEffortTimeouts(source);
    const sources = this.#order(hint, rounds).filter(
      (source) => !(rounds.hasReceived && liars.has(source)),
    );
    const attempts = rounds.faulty < failedRoundsMax ? shared : { ...shared, bases: noBases };
    const startedMs = performance.now();
    const result = await this.#transfers.fetchFromAny(sources, attempts, { timeoutsFor, isWanted });
    if (result === undefined) return;
    const { failed, hasReceived } = result;
    if (missing.size < before)
      return void Object.assign(rounds, { failed: 0, faulty: 0, hasReceived });
    const hasTriedAll = this.#sources().every(
      (source) => sources.includes(source) || liars.has(source),
    );
    const mayGiveUp =
      hasTriedAll && (failsFast || this.#isOutage?.(failed, rounds.failed) !== true);
    rounds.failed++;
    rounds.faulty += Math.sign(failed.length);
    rounds.hasReceived = hasReceived;
    if (mayGiveUp) await this.#giveUpIfDue(shared, { failed, rounds: rounds.failed, startedMs });
  }

  #bestEffortTimeouts(source: string): SourceTimeouts {
    const isExcused = this.#transfers.fruitless.excuses([source], this.#sources());
    return briefTimeouts(isExcused ? lastTryMs : defaultTimeoutMs);
  }

  /** No source that responds has the rest. Gives up best-effort content once those that failed have had their time. */
  async #giveUpIfDue(
    { missing, isNeeded }: Attempts,
    { failed, rounds, startedMs }: { failed: readonly string[]; rounds: number; startedMs: number },
  ): Promise<void> {
    const { fruitless } = this.#transfers;
    if (
      failed.length === 0 ||
      rounds >= failedRoundsMax ||
      fruitless.excuses(failed, this.#sources())
    )
      await runInSlices(dropUnneeded(missing, isNeeded, "required"));
    if (rounds === failedRoundsMax || performance.now() - startedMs >= defaultTimeoutMs)
      fruitless.add(failed);
  }

  async #missing(wanted: Iterable<readonly [Digest, number]>): Promise<Map<Digest, number>> {
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, wanted));
    if (mismatch !== undefined) checkSize(mismatch.digest, mismatch.stored, mismatch.claimed);
    return missing;
  }

  /** The sources to try, in order. The first rounds use only neighbours, to spare the sources that every host knows. */
  #order(hint: string | undefined, rounds: Rounds): readonly string[] {
    const neighbours = this.#transfers.swarm?.neighbours ?? [];
    const useOnlyNeighbours =
      neighbours.length > 0 &&
      rounds.lowProgress < lowProgress.rounds &&
      rounds.count < lowProgress.roundsMax;
    const others = useOnlyNeighbours ? [] : this.#random.shuffled(this.#sources());
    const { ranking } = this.#transfers;
    const usable = useOnlyNeighbours
      ? neighbours.filter((one) => !ranking.isAvoided(one))
      : neighbours;
    return [...new Set([hint ?? [], ranking.order([...usable, ...others])].flat())];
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
