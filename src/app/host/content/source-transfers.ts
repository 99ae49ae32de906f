import { type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { BlobError } from "../../../io/ports/index.ts";
import { BusyError, forEachConcurrent } from "../../shared/async/index.ts";
import type { Bandwidth } from "../../shared/http/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import { hostPolicy, outcomeOf, SourceRanking } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { AttemptLimit } from "./attempt-limit.ts";
import { BulkContent, bulkItemBytesMax } from "./bulk-content.ts";
import { ChunkedDownloads } from "./chunked-downloads.ts";
import { ContentSwarm } from "./content-swarm.ts";
import type { Bases, BlobFetchOptions, BlobNeed, SourceTimeouts } from "./fetch-options.ts";
import { isAbsentAtSource, isLocalFault } from "./fetch-options.ts";
import { FruitlessSources } from "./fruitless-sources.ts";
import { LargeContent } from "./large-content.ts";
import type { ContentSources } from "./offer-requests.ts";

/** What the attempts of one fetch share. */
export interface Attempts {
  readonly missing: Map<Digest, number>;
  readonly bases: Bases;
  readonly changes: Digest | undefined;
  readonly limit: AttemptLimit;
  readonly isNeeded: BlobNeed;
}

/** What to fetch from a source. */
type SourceFetch = Attempts & SourceTimeouts;

/** Idle timeout of swarm downloads and early fetches, milliseconds. */
export const swarmTimeoutMs = 3000;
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
  readonly #log: Log;
  readonly #signal: AbortSignal;
  readonly #onBytes: FetcherDeps["onBytes"];

  constructor(options: FetcherDeps, signal: AbortSignal) {
    this.#blobs = options.blobs;
    this.#log = options.log;
    this.#signal = signal;
    const onBytes = (source: string, bytes: number): void => {
      this.swarm?.load.onBytes(bytes);
      options.onBytes(source, bytes);
    };
    this.#onBytes = onBytes;
    const ssrfGuard = options.swarm?.ssrfGuard;
    this.chunked = new ChunkedDownloads(options.blobs, ssrfGuard);
    this.swarm = options.swarm && new ContentSwarm(options.swarm, this.chunked);
    this.bulk = new BulkContent({ ...options, onBytes, ssrfGuard, ranking: this.ranking });
    this.large = new LargeContent({ ...options, onBytes, ssrfGuard, signal });
  }

  /** Whether to drop slow sources. False once several were slow, because our own link is then the likely cause. */
  get dropsSlowSources(): boolean {
    return !this.ranking.isLinkSlow;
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
    const { missing, bases, limit, isNeeded } = attempts;
    const deltaAttempts = new Map<Digest, Promise<void>>();
    // A source that has failed is used again only when the others offer little, so dropping it again would not help.
    const failed = new Set<string>();
    const timeoutsFor = (source: string, signal: AbortSignal): SourceTimeouts => ({
      timeoutMs: swarmTimeoutMs,
      signal,
      isStrict: this.dropsSlowSources && !failed.has(source),
    });
    await this.swarm?.run(changes, {
      pieces,
      missing,
      isOptional,
      mayBeDropped,
      isOver: () => this.#signal.aborted || !isWanted(),
      signal: this.#signal,
      fetch: async (source, batch, signal) => {
        const requested = [...batch.keys()];
        const request = { ...attempts, missing: batch, ...timeoutsFor(source, signal) };
        const succeeded = await this.attempt(source, request);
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
              this.large.fetchIfSmallDelta(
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

  /** Like `#fetchFrom`, for as long as the limit allows. */
  attempt(source: string, request: SourceFetch): Promise<boolean> {
    const attempt = { source, signal: this.#signal, ...request };
    return request.limit.run(attempt, (signal) => this.#fetchFrom(source, { ...request, signal }));
  }

  /**
   * Fetches what a source has, and removes it from `missing` once it is durable. Returns true if the source lacks the
   * rest.
   */
  async #fetchFrom(source: string, request: SourceFetch): Promise<boolean> {
    const { missing, bases, changes, limit: _, isNeeded, ...timeouts } = request;
    const before = missing.size;
    try {
      await this.bulk.fetch(source, this.#bulkDigests(request), { missing, ...timeouts });
      // This includes the blobs that a host before 0.3.0 leaves out of a bulk response.
      const large = [...missing].filter(([, size]) => size > limits.packedBlobBytesMax);
      await forEachConcurrent(large, concurrentLargeBlobs, async ([digest, size]) => {
        const blob = { digest, size, base: bases.get(digest), changes };
        const onBytes = (bytes: number): void => this.#onBytes(source, bytes);
        await this.chunked.complete(source, blob, {
          signal: this.#signal,
          ...timeouts,
          onBytes,
        });
        await this.large.fetch(source, blob, timeouts).catch((error: unknown) => {
          // A source that has dropped one old file may still have the others.
          if (!isAbsentAtSource(error) || isNeeded(digest, "required")) throw error;
        });
        if (this.#blobs.size(digest) === size) missing.delete(digest);
      });
      this.ranking.record(source, "ok");
      return true;
    } catch (error) {
      this.#onFailure(source, error, missing.size);
      return isAbsentAtSource(error);
    } finally {
      if (missing.size < before) this.fruitless.delete(source);
    }
  }

  /**
   * Returns the blobs to request in bulk. Above the packed size, a request of its own is better for a single blob, for
   * a delta, for a transfer that has begun, and on a slow link, where transfers must be resumable.
   */
  #bulkDigests({ missing, bases, isStrict }: SourceFetch): readonly Digest[] {
    const small: Digest[] = [];
    const medium: Digest[] = [];
    for (const [digest, size] of missing)
      if (size <= limits.packedBlobBytesMax) small.push(digest);
      else if (size <= bulkItemBytesMax && !bases.has(digest) && !this.#blobs.has(digest))
        medium.push(digest);
    const untouched = this.large.withoutRunning(medium);
    return isStrict === true && untouched.length > 1 ? [...small, ...untouched] : small;
  }

  /** Records a source's failure. Rethrows errors that are not the source's fault. */
  #onFailure(source: string, error: unknown, missing: number): undefined {
    if (isLocalFault(error)) throw error;
    // This host's own requests have taken all turns.
    if (error instanceof BusyError) return;
    if (!(error instanceof ServerError)) this.ranking.record(source, outcomeOf(error));
    if (error instanceof BlobError)
      this.#log.warn({ source, reason: error.message }, "content: a source sent corrupt data");
    this.#log.debug({ source, missing, reason: String(error) }, "content: source failed");
  }
}
