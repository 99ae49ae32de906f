import { type Digest, hasCode, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { BlobError } from "../../../io/ports/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import {
  type Attempt,
  type Bandwidth,
  type FailOverOptions,
  failOver,
  lowestRate,
  minBytesPerMs,
  ServerError,
  type SsrfGuard,
  type TrialSchedule,
} from "../../shared/http/index.ts";
import { hostPolicy, outcomeOf, SourceRanking } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import { BulkContent, bulkItemBytesMax } from "./bulk-content.ts";
import { ChunkedDownloads } from "./chunked-downloads.ts";
import { ContentSwarm } from "./content-swarm.ts";
import type { Bases, BlobFetchOptions, BlobNeed, SourceTimeouts } from "./fetch-options.ts";
import { isAbsentAtSource, isLocalFault } from "./fetch-options.ts";
import { FruitlessSources } from "./fruitless-sources.ts";
import { LargeContent } from "./large-content.ts";
import { abortWhenObsolete } from "./obsolete-fetch.ts";
import type { ContentSources } from "./offer-requests.ts";
import type { BlobPart } from "./pieces.ts";
import { probeSource } from "./probe-source.ts";

/** What the attempts of one fetch share. */
export interface Attempts {
  readonly missing: Map<Digest, number>;
  readonly bases: Bases;
  readonly changes: Digest | undefined;
  readonly trials: TrialSchedule;
  /** Sources that have sent corrupt data. A publisher can make an honest one seem to, so each fetch has its own set. */
  readonly liars: Set<string>;
  /** Sources at which a transfer has failed. */
  readonly unreliable: Set<string>;
  readonly isNeeded: BlobNeed;
}

/** The outcome of asking sources for what is missing. */
interface RoundResult {
  /** The sources that failed in another way than by lacking content. */
  readonly failed: readonly string[];
  /** Whether a source that has not lied sent anything. */
  readonly hasReceived: boolean;
}

/** How one request is made. */
interface SourceRequest extends Pick<FailOverOptions<void>, "probe" | "stallMs"> {
  readonly request: (source: string, attempt: Partial<Attempt>) => Promise<void>;
  readonly signal: AbortSignal;
}

/** A source has sent what it has, and that is not all. */
class Incomplete extends Error {}

/** Idle timeout of swarm downloads and early fetches, milliseconds. */
export const swarmTimeoutMs = 3000;
const swarmTimeouts: SourceTimeouts = { timeoutMs: swarmTimeoutMs, minimumRate: lowestRate };
/** Outside the swarm, a further source is probed after this many milliseconds without progress. */
const stallMs = 700;
/** Large blobs fetched from one source at a time: one is in transit while the other is made durable. */
const concurrentLargeBlobs = 2;

/** Where blobs come from, and where they go. */
export interface FetcherDeps {
  readonly blobs: BlobStore;
  readonly sources: () => readonly string[];
  /** Whether to wait for these failed sources, after so many rounds without progress, before old content is given up. */
  readonly isOutage?: (failed: readonly string[], rounds: number) => boolean;
  readonly intake?: Pick<BlobStore, "putLarge">;
  readonly log: Log;
  /** Limits the rate of all downloads together. */
  readonly bandwidth?: Bandwidth;
  readonly onBytes: (source: string, bytes: number) => void;
  /** The swarm: hosts that fetch the same content. `undefined` to fetch from the sources only. */
  readonly swarm?: ContentSources | undefined;
}

/** Transfers blobs from one source or from the swarm, and records how each source does. */
export class SourceTransfers {
  readonly bulk: BulkContent;
  readonly large: LargeContent;
  readonly chunked: ChunkedDownloads;
  readonly swarm: ContentSwarm | undefined;
  readonly ranking: SourceRanking = new SourceRanking(hostPolicy);
  readonly fruitless: FruitlessSources = new FruitlessSources();
  readonly #blobs: BlobStore;
  readonly #sources: FetcherDeps["sources"];
  readonly #ssrfGuard: SsrfGuard | undefined;
  readonly #log: Log;
  readonly #signal: AbortSignal;
  readonly #onBytes: FetcherDeps["onBytes"];

  constructor(options: FetcherDeps, signal: AbortSignal) {
    this.#blobs = options.blobs;
    this.#sources = options.sources;
    this.#log = options.log;
    this.#signal = signal;
    const onBytes = (source: string, bytes: number): void => {
      this.swarm?.load.onBytes(bytes);
      options.onBytes(source, bytes);
    };
    this.#onBytes = onBytes;
    const ssrfGuard = options.swarm?.ssrfGuard;
    this.#ssrfGuard = ssrfGuard;
    this.chunked = new ChunkedDownloads(options.blobs, ssrfGuard);
    this.swarm = options.swarm && new ContentSwarm(options.swarm, this.chunked);
    this.bulk = new BulkContent({ ...options, onBytes, ssrfGuard, ranking: this.ranking });
    this.large = new LargeContent({ ...options, onBytes, ssrfGuard, signal });
  }

  /** Fetches as much as possible from the swarm of hosts that want the same update. */
  async fetchFromSwarm(
    { changes, pieces }: NonNullable<BlobFetchOptions["update"]>,
    options: Attempts & {
      readonly isWanted: () => boolean;
      readonly isOptional: boolean;
      readonly mayBeDropped: () => Promise<boolean>;
    },
  ): Promise<void> {
    const { isWanted, isOptional, mayBeDropped, ...attempts } = options;
    const { missing, isNeeded } = attempts;
    const deltas = new Map<Digest, Promise<unknown>>();
    await this.swarm?.run(changes, {
      pieces,
      missing,
      isOptional,
      mayBeDropped,
      isOver: () => this.#signal.aborted || !isWanted(),
      isSlow: (source) => this.ranking.isSlow(source),
      signal: this.#signal,
      fetch: async (source, batch, signal) => {
        const requested = [...batch.keys()];
        const options = {
          signal,
          isWanted,
          stallMs: swarmTimeoutMs,
          timeoutsFor: () => swarmTimeouts,
        };
        const result = await this.fetchFromAny([source], { ...attempts, missing: batch }, options);
        for (const digest of requested) if (!batch.has(digest)) missing.delete(digest);
        return result?.failed.includes(source) === false;
      },
      fetchPart: async (source, part, signal) => {
        const { digest, size } = part.blob;
        const isOver = (): boolean =>
          this.#blobs.size(digest) === size || !isNeeded(digest, "best-effort");
        // Once per blob: if it differs little from its base, fetch and store only the delta.
        if (!deltas.has(digest) && !isOver())
          deltas.set(digest, this.#fetchSmallDelta(source, part, { ...attempts, signal }));
        await deltas.get(digest);
        if (!isOver()) return this.#fetchPart(source, part, { ...attempts, signal });
        missing.delete(digest);
        return true;
      },
    });
  }

  async #fetchSmallDelta(
    first: string,
    { blob: { digest, size } }: BlobPart,
    { signal, ...attempts }: Attempts & Pick<Attempt, "signal">,
  ): Promise<void> {
    const blob = { digest, size, base: attempts.bases.get(digest), changes: attempts.changes };
    if (blob.base === undefined) return;
    await this.#request([first], attempts, {
      request: (source, attempt) =>
        this.large.fetchIfSmallDelta(source, blob, { ...swarmTimeouts, ...attempt }),
      probe: (source, attempt) => this.#probe(source, new Map([[digest, size]]), attempt),
      stallMs: swarmTimeoutMs,
      signal,
    });
  }

  /** Returns whether `first` has delivered the part. */
  async #fetchPart(
    first: string,
    part: BlobPart,
    { signal, ...attempts }: Attempts & Pick<Attempt, "signal">,
  ): Promise<boolean> {
    const options = { ...swarmTimeouts, base: attempts.bases.get(part.blob.digest) };
    const result = await this.#request([first], attempts, {
      request: async (source, attempt) =>
        this.#onBytes(
          source,
          await this.chunked.fetchPart(source, part, { ...options, ...attempt }),
        ),
      stallMs: swarmTimeoutMs,
      signal,
    });
    return result?.winner?.party === first;
  }

  /**
   * Asks the sources for what is missing, each for what the previous ones lacked. Returns `undefined` if it ends early,
   * because a blob is stored or unwanted by now.
   */
  async fetchFromAny(
    sources: readonly string[],
    attempts: Attempts,
    options: {
      readonly timeoutsFor: (source: string) => SourceTimeouts;
      readonly isWanted: () => boolean;
      readonly stallMs?: number;
      readonly signal?: AbortSignal;
    },
  ): Promise<RoundResult | undefined> {
    const { timeoutsFor, isWanted, signal: parent = this.#signal } = options;
    const { signal, end } = abortWhenObsolete(
      { ...attempts, blobs: this.#blobs, isWanted },
      parent,
    );
    let hasReceived = false;
    const result = await this.#request(sources, attempts, {
      request: (source, attempt) =>
        this.#fetchFrom(source, attempts, { ...timeoutsFor(source), ...attempt }).finally(() => {
          hasReceived ||= (attempt.progress?.bytes ?? 0) > 0 && !attempts.liars.has(source);
        }),
      probe: (source, attempt) => this.#probe(source, attempts.missing, attempt),
      stallMs: options.stallMs ?? stallMs,
      signal,
    }).finally(end);
    const lacks = (error: unknown): boolean =>
      error instanceof Incomplete || isAbsentAtSource(error);
    const failed = [...(result?.errors ?? [])].flatMap(([source, error]) =>
      lacks(error) ? [] : source,
    );
    return result && { failed, hasReceived };
  }

  /** Every transfer passes here. Any other source may take over from a slow one. Returns `undefined` if it is aborted. */
  async #request(
    sources: readonly string[],
    attempts: Attempts,
    { request, ...options }: SourceRequest,
  ): Promise<Awaited<ReturnType<typeof failOver<void>>> | undefined> {
    const { trials, liars } = attempts;
    const all = new Set([...sources, ...(this.swarm?.neighbours ?? []), ...this.#sources()]);
    return failOver<void>(sources, {
      ...options,
      request: (source, { signal, progress }) => {
        // What a liar sends is no progress, so any other source that has the content replaces it.
        const running = liars.has(source)
          ? request(source, { signal })
          : progress.locally(() => request(source, { signal, progress }));
        return running.catch((error: unknown) => {
          if (!signal.aborted) this.#onFailure(source, error, attempts);
          throw error;
        });
      },
      reserves: this.ranking.order([...all]).filter((source) => !liars.has(source)),
      trials,
      isSlow: (source) => this.ranking.isSlow(source),
      onSlow: (source) => this.#onSlow(source),
      isFinal: isLocalFault,
    }).catch((error: unknown) => {
      if (!hasCode(error, "STOPPED")) throw error;
      return undefined;
    });
  }

  /** Fetches what a source has, and removes it from `missing` once it is durable. Rejects unless that was all. */
  async #fetchFrom(source: string, attempts: Attempts, timeouts: SourceTimeouts): Promise<void> {
    const { missing, bases, changes, isNeeded } = attempts;
    const before = missing.size;
    try {
      await this.bulk.fetch(source, this.#bulkDigests(source, attempts), { missing, ...timeouts });
      // This includes the blobs that a host before 0.3.0 leaves out of a bulk response.
      const large = [...missing].filter(([, size]) => size > limits.packedBlobBytesMax);
      await forEachConcurrent(large, concurrentLargeBlobs, async ([digest, size]) => {
        const blob = { digest, size, base: bases.get(digest), changes };
        const onBytes = (bytes: number): void => this.#onBytes(source, bytes);
        await this.chunked.complete(source, blob, { ...timeouts, onBytes });
        await this.large.fetch(source, blob, timeouts).catch((error: unknown) => {
          // A source that has dropped one old file may still have the others.
          if (!isAbsentAtSource(error) || isNeeded(digest, "required")) throw error;
        });
        if (this.#blobs.size(digest) === size) missing.delete(digest);
      });
      this.ranking.record(source, "ok");
    } finally {
      if (missing.size < before) this.fruitless.delete(source);
    }
    if (missing.size > 0) throw new Incomplete();
  }

  /**
   * Returns the blobs to request in bulk. Above the packed size, a request of its own is better for a single blob, for
   * a delta, for a transfer that has begun, and on a slow or unreliable link, where transfers must be resumable.
   */
  #bulkDigests(source: string, { missing, bases, unreliable }: Attempts): readonly Digest[] {
    const small: Digest[] = [];
    const medium: Digest[] = [];
    for (const [digest, size] of missing)
      if (size <= limits.packedBlobBytesMax) small.push(digest);
      else if (size <= bulkItemBytesMax && !bases.has(digest) && !this.#blobs.has(digest))
        medium.push(digest);
    const untouched = this.large.withoutRunning(medium);
    const isLinkSlow = (this.ranking.meterOf(source).bytesPerMs ?? minBytesPerMs) < minBytesPerMs;
    const mustResume = isLinkSlow || unreliable.has(source);
    return !mustResume && untouched.length > 1 ? [...small, ...untouched] : small;
  }

  #probe(source: string, missing: Attempts["missing"], attempt: Attempt): Promise<void> {
    return probeSource(source, missing, {
      ...attempt,
      ssrfGuard: this.#ssrfGuard,
    });
  }

  #onSlow(source: string): void {
    if (!this.ranking.isSlow(source))
      this.#log.info({ source }, "content: a source is much slower than another one");
    this.ranking.record(source, "slow");
  }

  #onFailure(source: string, error: unknown, { liars, unreliable }: Attempts): void {
    if (isLocalFault(error) || error instanceof Incomplete) return;
    if (!(error instanceof ServerError)) {
      unreliable.add(source);
      this.ranking.record(source, outcomeOf(error));
    }
    if (error instanceof BlobError && error.code === "BLOB_CORRUPT") {
      liars.add(source);
      this.#log.warn({ source, reason: error.message }, "content: a source sent corrupt data");
    }
    this.#log.debug({ source, reason: String(error) }, "content: source failed");
  }
}
