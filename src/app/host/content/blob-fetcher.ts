import { setMaxListeners } from "node:events";
import { Backoff, type Digest, limits, Prng } from "../../../core/base/index.ts";
import { BlobError, type BlobStore, StorageError } from "../../../io/ports/index.ts";
import { forEachConcurrent, runInSlices } from "../../shared/async/index.ts";
import {
  type Bandwidth,
  defaultTimeoutMs,
  linkedAbort,
  ServerError,
  withBandwidth,
} from "../../shared/http/index.ts";
import { hostPolicy, outcomeOf, SourceRanking } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import { AttemptLimit } from "./attempt-limit.ts";
import { BulkContent, bulkItemBytesMax } from "./bulk-content.ts";
import { ChunkedDownloads } from "./chunked-downloads.ts";
import { ContentSwarm } from "./content-swarm.ts";
import {
  type Bases,
  type BlobFetchOptions,
  type BlobNeed,
  checkSize,
  dropUnneeded,
  failedRoundsMax,
  isAbsentAtSource,
  isAnyRequired,
  isLocalFault,
  noBases,
  type SourceTimeouts,
} from "./fetch-options.ts";
import { FruitlessSources } from "./fruitless-sources.ts";
import { LargeContent } from "./large-content.ts";
import { missingBlobs } from "./missing-blobs.ts";
import type { ContentSources } from "./offer-requests.ts";
import { SlowSourceBudget } from "./slow-source-budget.ts";

/** What the attempts of one fetch share. */
interface Attempts {
  readonly missing: Map<Digest, number>;
  readonly bases: Bases;
  readonly changes: Digest | undefined;
  readonly limit: AttemptLimit;
}

/** What to fetch from a source. */
type SourceFetch = Attempts & SourceTimeouts;

/** Idle timeout of swarm downloads and early fetches, milliseconds. */
const swarmTimeoutMs = 3000;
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
/** Large blobs fetched from one source at a time: one is in transit while the other is made durable. */
const concurrentLargeBlobs = 2;

/** Where blobs come from, and where they go. */
export interface FetcherDeps {
  readonly blobs: BlobStore;
  readonly sources: () => readonly string[];
  readonly intake?: Pick<BlobStore, "putLarge">;
  readonly log: Log;
  /** Limits the rate of all downloads together. */
  readonly bandwidth?: Bandwidth;
  readonly onBytes: (source: string, bytes: number) => void;
  /** The swarm: hosts that fetch the same content. `undefined` to fetch from the sources only. */
  readonly swarm?: ContentSources | undefined;
}

/** Fetches blobs by digest from any source. It stores only bytes that match their digest. */
export class BlobFetcher {
  readonly #blobs: BlobStore;
  readonly #sources: () => readonly string[];
  readonly #log: Log;
  readonly #bandwidth: Bandwidth | undefined;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #bulk: BulkContent;
  readonly #large: LargeContent;
  readonly #ranking = new SourceRanking(hostPolicy);
  readonly #fruitless = new FruitlessSources();
  readonly #stop = new AbortController();
  readonly #onBytes: (source: string, bytes: number) => void;

  readonly #swarm: ContentSwarm | undefined;
  /** Large blobs that are being fetched in parts. Other hosts can already fetch the parts that have arrived. */
  readonly chunked: ChunkedDownloads;

  constructor(options: FetcherDeps) {
    // Each transfer and each pause adds a listener.
    setMaxListeners(0, this.#stop.signal);
    this.#blobs = options.blobs;
    this.#sources = options.sources;
    this.#log = options.log;
    this.#bandwidth = options.bandwidth;
    const onBytes = (source: string, bytes: number): void => {
      this.#swarm?.load.onBytes(bytes);
      options.onBytes(source, bytes);
    };
    this.#onBytes = onBytes;
    const ssrfGuard = options.swarm?.ssrfGuard;
    this.chunked = new ChunkedDownloads(options.blobs, ssrfGuard);
    this.#swarm = options.swarm && new ContentSwarm(options.swarm, this.chunked);
    this.#bulk = new BulkContent({ ...options, onBytes, ssrfGuard, ranking: this.#ranking });
    this.#large = new LargeContent({ ...options, onBytes, ssrfGuard, signal: this.#stop.signal });
  }

  stop(): void {
    this.#stop.abort();
  }

  get isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /** See {@link BulkContent.bufferedBytes}. */
  bufferedBytes(digest: Digest): number {
    return this.#bulk.bufferedBytes(digest);
  }

  /** Whether to drop slow sources. False once several were slow, because our own link is then the likely cause. */
  get #dropsSlowSources(): boolean {
    return !this.#ranking.isLinkSlow;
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
          this.#large.fetchEarly(source, blob, swarmTimeoutMs),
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
    }: BlobFetchOptions,
  ): Promise<void> {
    let [failedRounds, lowProgressRounds] = [0, 0];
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
      onOverdue: () => this.#large.abortTransfersOf(changes),
    });
    const shared = { bases, changes, limit };
    let missing = await this.#missing(wanted);
    if (update !== undefined && missing.size > 0) {
      await runInSlices(dropUnneeded(missing, isNeeded, "best-effort"));
      // A prefetch waits for content that is yet to come.
      const mayBeDropped = async (): Promise<boolean> =>
        !isOptional && !(await runInSlices(isAnyRequired(missing, isNeeded)));
      await this.#fetchFromSwarm(update, {
        ...shared,
        missing,
        isNeeded,
        isWanted,
        isOptional,
        mayBeDropped,
      });
    }
    while (missing.size > 0 && !isSwarmOnly && !this.isStopped && isWanted()) {
      const before = missing.size;
      const sources = this.#order(hint, lowProgressRounds);
      failedRounds = await this.#runRound(
        { ...shared, missing },
        { sources, isNeeded, failedRounds, budget },
      );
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
    {
      sources,
      isNeeded,
      failedRounds,
      budget,
    }: {
      readonly sources: readonly string[];
      readonly isNeeded: BlobNeed;
      readonly failedRounds: number;
      readonly budget: SlowSourceBudget | undefined;
    },
  ): Promise<number> {
    const { missing } = shared;
    await runInSlices(
      dropUnneeded(missing, isNeeded, failedRounds < failedRoundsMax ? "best-effort" : "required"),
    );
    const before = missing.size;
    const attempts = failedRounds < failedRoundsMax ? shared : { ...shared, bases: noBases };
    const coversAllSources = this.#sources().every((source) => sources.includes(source));
    const { unresponsive, failed } = await this.#fetchWithShortTimeout(sources, attempts);
    if (coversAllSources && this.#fruitless.excuses(failed, this.#sources()))
      await this.#tryOnceMore(failed, shared, isNeeded);
    // Slow sources get the long timeout only when no other source is left.
    const isLastResort = coversAllSources && isLowProgress(before, missing.size);
    const slow = isLastResort ? unresponsive : [];
    const startedMs = performance.now();
    const ranToEnd = await this.#fetchFromSlowSources(slow, attempts, budget);
    if (missing.size < before) return 0;
    if (!ranToEnd) return failedRounds;
    if (!coversAllSources) return failedRounds + 1;
    // No source has the rest, so give up the blobs that are needed only if available.
    if (failed.length === 0) await runInSlices(dropUnneeded(missing, isNeeded, "required"));
    const hasWaited =
      failedRounds + 1 === failedRoundsMax || performance.now() - startedMs >= defaultTimeoutMs;
    if (hasWaited) this.#fruitless.add(failed);
    return failedRounds + 1;
  }

  /** Gives up best-effort content, unless one of these sources has recovered during its backoff and supplies a blob. */
  async #tryOnceMore(
    sources: readonly string[],
    attempts: Attempts,
    isNeeded: BlobNeed,
  ): Promise<void> {
    const { missing } = attempts;
    const before = missing.size;
    const required = new Map(missing);
    await runInSlices(dropUnneeded(required, isNeeded, "required"));
    if (required.size === before) return;
    for (const source of sources) {
      await this.#attempt(source, {
        ...attempts,
        bases: noBases,
        timeoutMs: lastTryMs,
        isStrict: true,
      });
      if (missing.size < before || this.isStopped) return;
    }
    for (const digest of missing.keys()) if (!required.has(digest)) missing.delete(digest);
  }

  /** Fetches as much as possible from the swarm of hosts that want the same update. */
  async #fetchFromSwarm(
    { changes, pieces }: NonNullable<BlobFetchOptions["update"]>,
    options: Attempts & {
      readonly isNeeded: BlobNeed;
      readonly isWanted: () => boolean;
      readonly isOptional: boolean;
      readonly mayBeDropped: () => Promise<boolean>;
    },
  ): Promise<void> {
    const { isNeeded, isWanted, isOptional, mayBeDropped, ...attempts } = options;
    const { missing, bases, limit } = attempts;
    const deltaAttempts = new Map<Digest, Promise<void>>();
    // A source that has failed is used again only when the others offer little, so dropping it again would not help.
    const failed = new Set<string>();
    const timeoutsFor = (source: string, signal: AbortSignal): SourceTimeouts => ({
      timeoutMs: swarmTimeoutMs,
      signal,
      isStrict: this.#dropsSlowSources && !failed.has(source),
    });
    await this.#swarm?.run(changes, {
      pieces,
      missing,
      isOptional,
      mayBeDropped,
      isOver: () => this.isStopped || !isWanted(),
      signal: this.#stop.signal,
      fetch: async (source, batch, signal) => {
        const requested = [...batch.keys()];
        const request = { ...attempts, missing: batch, ...timeoutsFor(source, signal) };
        const succeeded = await this.#attempt(source, request);
        for (const digest of requested) if (!batch.has(digest)) missing.delete(digest);
        if (!succeeded) failed.add(source);
        return succeeded;
      },
      fetchPart: async (source, part, signal) => {
        const { digest, size } = part.blob;
        if (!isNeeded(digest, "best-effort")) {
          missing.delete(digest);
          return true;
        }
        const base = bases.get(digest);
        const onFailure = (error: unknown): undefined => {
          failed.add(source);
          return this.#onFailure(source, error, 1);
        };
        // Once per blob: if it differs little from its base, fetch and store only the delta.
        const deltaAttempt =
          deltaAttempts.get(digest) ??
          limit
            .run({ source, signal, missing: new Map([[digest, size]]) }, (limited) =>
              this.#large.fetchIfSmallDelta(
                source,
                { digest, size, base, changes },
                timeoutsFor(source, limited),
              ),
            )
            .catch(onFailure);
        deltaAttempts.set(digest, deltaAttempt);
        await deltaAttempt;
        if (this.#blobs.size(digest) === size) {
          missing.delete(digest);
          return true;
        }
        const request = { base, ...timeoutsFor(source, signal) };
        const bytes = await this.chunked.fetchPart(source, part, request).catch(onFailure);
        if (bytes !== undefined) this.#onBytes(source, bytes);
        return bytes !== undefined;
      },
    });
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
        isStrict: this.#dropsSlowSources,
      };
      if (!this.#ranking.isAvoided(source) && (await this.#attempt(source, request))) continue;
      failed.push(source);
      // Checked now, because a first backoff delay may expire before the round ends.
      if (this.#ranking.isAvoided(source)) unresponsive.push(source);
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
      setMaxListeners(0, signal);
      if (this.#dropsSlowSources)
        budget?.untilExhausted(source, missing, signal).then(abort, abort);
      try {
        await this.#attempt(source, { ...attempts, timeoutMs: defaultTimeoutMs, signal });
        if (signal.aborted) return false;
      } finally {
        abort();
        end();
      }
    }
    return true;
  }

  /** Like `#fetchFrom`, for as long as the limit allows. */
  #attempt(source: string, request: SourceFetch): Promise<boolean> {
    const attempt = { source, signal: this.#stop.signal, ...request };
    return request.limit.run(attempt, (signal) => this.#fetchFrom(source, { ...request, signal }));
  }

  async #missing(wanted: Iterable<readonly [Digest, number]>): Promise<Map<Digest, number>> {
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, wanted));
    if (mismatch !== undefined) checkSize(mismatch.digest, mismatch.stored, mismatch.claimed);
    return missing;
  }

  /** The sources to try, in order. The first rounds use only neighbours, to spare the sources that every host knows. */
  #order(hint: string | undefined, lowProgressRounds: number): readonly string[] {
    const neighbours = this.#swarm?.neighbours ?? [];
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

  /**
   * Fetches what a source has, and removes it from `missing` once it is durable. Returns true if the source lacks the
   * rest.
   */
  async #fetchFrom(source: string, request: SourceFetch): Promise<boolean> {
    const { missing, bases, changes, limit: _, ...timeouts } = request;
    const before = missing.size;
    try {
      await this.#bulk.fetch(source, this.#bulkDigests(request), { missing, ...timeouts });
      // This includes the blobs that a host before 0.3.0 leaves out of a bulk response.
      const large = [...missing].filter(([, size]) => size > limits.packedBlobBytesMax);
      await forEachConcurrent(large, concurrentLargeBlobs, async ([digest, size]) => {
        const blob = { digest, size, base: bases.get(digest), changes };
        const onBytes = (bytes: number): void => this.#onBytes(source, bytes);
        await this.chunked.complete(source, blob, {
          signal: this.#stop.signal,
          ...timeouts,
          onBytes,
        });
        await this.#large.fetch(source, blob, timeouts);
        if (this.#blobs.size(digest) === size) missing.delete(digest);
      });
      this.#ranking.record(source, "ok");
      return true;
    } catch (error) {
      this.#onFailure(source, error, missing.size);
      return isAbsentAtSource(error);
    } finally {
      if (missing.size < before) this.#fruitless.delete(source);
    }
  }

  /**
   * Returns the blobs to request in bulk. Above the packed size, a request of its own is better for a single blob, for
   * a delta, for a transfer that has begun, and on a slow link, where transfers must be resumable.
   */
  #bulkDigests({ missing, bases, isStrict }: SourceFetch): readonly Digest[] {
    const [small, medium]: [Digest[], Digest[]] = [[], []];
    for (const [digest, size] of missing)
      if (size <= limits.packedBlobBytesMax) small.push(digest);
      else if (size <= bulkItemBytesMax && !bases.has(digest) && !this.#blobs.has(digest))
        medium.push(digest);
    const untouched = this.#large.withoutRunning(medium);
    return isStrict === true && untouched.length > 1 ? [...small, ...untouched] : small;
  }

  /** Records a source's failure. Rethrows errors that are not the source's fault. */
  #onFailure(source: string, error: unknown, missing: number): undefined {
    if (isLocalFault(error)) throw error;
    if (!(error instanceof ServerError)) this.#ranking.record(source, outcomeOf(error));
    if (error instanceof BlobError)
      this.#log.warn({ source, reason: error.message }, "content: a source sent corrupt data");
    this.#log.debug({ source, missing, reason: String(error) }, "content: source failed");
  }
}
