import { setMaxListeners } from "node:events";
import { type Digest, limits, Prng } from "../../../core/base/index.ts";
import { BlobError, type BlobStore, StorageError } from "../../../io/ports/index.ts";
import { runInSlices, twoAtOnce } from "../../shared/async/index.ts";
import {
  Avoided,
  isTooSlow,
  ServerError,
  slowLine,
  stallMs,
  stopWith,
} from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import { ArrivingBlobs } from "./arriving-blobs.ts";
import { type ContentSources, ContentSwarm } from "./content-swarm.ts";
import { LargeContent } from "./large-content.ts";
import { missingBlobs } from "./missing-blobs.ts";
import { Turns } from "./slow-source-budget.ts";
import { SmallContent } from "./small-content.ts";
import {
  type Bases,
  checkSize,
  fruitlessMax,
  givingUp,
  isOwnFault,
  isWorthIt,
  noBases,
  type Patience,
  type Wanted,
} from "./wanted.ts";

/** What to fetch from a source. */
interface Fetch extends Patience {
  readonly missing: Map<Digest, number>;
  readonly bases: Bases;
}

/** Time-out after which a silent source is skipped in favour of others, milliseconds. */
const shortTimeoutMs = 700;
/** The same while hosts fetch an update together. */
const togetherTimeoutMs = 3000;
/** For how long a silent source is asked only after the others, milliseconds. */
const lateMs = { firstMs: 1000, longestMs: 30_000 };

/** Near sources are asked alone until so many rounds in a row have each brought less than a `share` of what was missing. */
const poor = { rounds: 2, share: 1 / 16 };
const isPoor = (before: number, after: number): boolean => before - after < poor.share * before;
const retryMs = { first: 200, longest: 5000 };

/** Where blobs come from, and where they go. */
export interface FetcherParts {
  readonly blobs: BlobStore;
  readonly sources: () => readonly string[];
  readonly intake?: Pick<BlobStore, "putLarge">;
  readonly log: Log;
  readonly onBytes: (source: string, bytes: number) => void;
  /** Hosts that fetch the same content; `undefined` to fetch from the sources only. */
  readonly together?: ContentSources | undefined;
}

/** Fetches blobs by digest from any source. It stores only bytes that match their digest. */
export class BlobFetcher {
  readonly #blobs: BlobStore;
  readonly #sources: () => readonly string[];
  readonly #log: Log;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #small: SmallContent;
  readonly #large: LargeContent;
  /** Sources that were silent, slow or wrong, and are asked only after the others. */
  readonly #late = new Avoided(lateMs);
  /** Sources that sent too slowly. */
  readonly #lagged = new Avoided({ firstMs: slowLine.ms, longestMs: slowLine.ms });
  readonly #stop = new AbortController();
  readonly #onBytes: (source: string, bytes: number) => void;

  readonly #swarm: ContentSwarm | undefined;
  /** Large blobs that arrive in parts. Others can fetch these parts already. */
  readonly arriving: ArrivingBlobs;

  constructor(options: FetcherParts) {
    // Each transfer and each pause adds a listener.
    setMaxListeners(0, this.#stop.signal);
    this.#blobs = options.blobs;
    this.#sources = options.sources;
    this.#log = options.log;
    this.#onBytes = options.onBytes;
    const reach = options.together?.reach;
    this.arriving = new ArrivingBlobs(options.blobs, reach);
    this.#swarm = options.together && new ContentSwarm(options.together, this.arriving);
    this.#small = new SmallContent({ ...options, reach });
    this.#large = new LargeContent({ ...options, reach, signal: this.#stop.signal });
  }

  stop(): void {
    this.#stop.abort();
  }

  get isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  /** Whether it is worth leaving a source that lags: the own line does not seem slow. */
  get #isStrict(): boolean {
    return this.#lagged.count < slowLine.sources;
  }

  /** Asks one source once for a large blob of an update that is not ordered yet. Returns whether it is stored then. */
  async early(
    source: string,
    blob: { readonly digest: Digest; readonly size: number; readonly by: string },
  ): Promise<boolean> {
    try {
      if (blob.size > limits.packedBlobBytesMax)
        await this.#large.early(source, blob, togetherTimeoutMs);
    } catch (error) {
      if (error instanceof StorageError) throw error;
      // The publisher may have lied as well as the source.
      this.#log.debug({ source, reason: String(error) }, "content: an early fetch failed");
    }
    return this.#blobs.has(blob.digest);
  }

  /** Fetches all of `wanted`: from the hinted source first, then from the others in random order. */
  async fetch(
    wanted: Iterable<readonly [Digest, number]>,
    { hint, update, bases = noBases, needOf = () => "yes", isWanted = () => true }: Wanted,
  ): Promise<void> {
    let [backoff, fruitless, poorRounds] = [retryMs.first, 0, 0];
    // Only a hinted source has content that the others are about to get, so only then is it worth asking them again.
    const turns = hint === undefined ? undefined : new Turns(this.#blobs, this.#sources);
    let missing = await this.#missing(wanted);
    if (update !== undefined) {
      await runInSlices(givingUp(missing, (digest) => needOf(digest) === "no"));
      await this.#fetchTogether(update, { missing, bases, isWanted });
    }
    while (missing.size > 0 && !this.isStopped && isWanted()) {
      const before = missing.size;
      const sources = this.#order(hint, poorRounds);
      fruitless = await this.#askOnce(missing, { sources, bases, needOf, fruitless, turns });
      poorRounds = isPoor(before, missing.size) ? poorRounds + 1 : 0;
      backoff = fruitless === 0 ? retryMs.first : Math.min(backoff * 2, retryMs.longest);
      if (missing.size === 0) return;
      await this.#sleep(backoff);
      // A publisher may have uploaded some of it in the meantime.
      missing = await this.#missing(missing);
    }
  }

  /** Asks the sources once. Returns the number of consecutive rounds without progress. */
  async #askOnce(
    missing: Map<Digest, number>,
    {
      sources,
      bases,
      needOf,
      fruitless,
      turns,
    }: {
      readonly sources: readonly string[];
      readonly bases: Bases;
      readonly needOf: NonNullable<Wanted["needOf"]>;
      readonly fruitless: number;
      readonly turns: Turns | undefined;
    },
  ): Promise<number> {
    await runInSlices(givingUp(missing, (digest) => !isWorthIt(needOf(digest), fruitless)));
    const before = missing.size;
    const by = fruitless < fruitlessMax ? bases : noBases;
    const areAll = this.#sources().every((source) => sources.includes(source));
    const { late, haveAnswered } = await this.#askBriefly(sources, { missing, bases: by });
    // Slow sources get more time only once no other one is left.
    const isLastResort = areAll && isPoor(before, missing.size);
    const slow = isLastResort ? late : [];
    const hadTheirTime = await this.#askPatiently(slow, { missing, bases: by }, turns);
    if (missing.size < before) return 0;
    if (!hadTheirTime) return fruitless;
    // No source has the rest, so blobs that are wanted only if some source has them are given up.
    if (haveAnswered && areAll)
      await runInSlices(givingUp(missing, (digest) => needOf(digest) !== "yes"));
    return fruitless + 1;
  }

  /** Fetches as much as possible together with other hosts that want the same. */
  async #fetchTogether(
    { changes, pieces }: NonNullable<Wanted["update"]>,
    of: {
      readonly missing: Map<Digest, number>;
      readonly bases: Bases;
      readonly isWanted: () => boolean;
    },
  ): Promise<void> {
    const { missing, bases, isWanted } = of;
    const compared = new Map<Digest, Promise<void>>();
    // A source that has failed is asked again when the others offer little, so leaving it again would not help.
    const failed = new Set<string>();
    const patienceWith = (source: string, signal: AbortSignal): Patience => ({
      ...{ timeoutMs: togetherTimeoutMs, signal },
      isStrict: this.#isStrict && !failed.has(source),
    });
    await this.#swarm?.run(changes, {
      ...{ pieces, missing },
      isOver: () => this.isStopped || !isWanted(),
      signal: this.#stop.signal,
      fetch: async (source, some, signal) => {
        const asked = [...some.keys()];
        const by = { missing: some, bases, ...patienceWith(source, signal) };
        const isGood = await this.#fetchFrom(source, by);
        for (const digest of asked) if (!some.has(digest)) missing.delete(digest);
        if (!isGood) failed.add(source);
        return isGood;
      },
      fetchPart: async (source, part, signal) => {
        const { digest, size } = part.blob;
        const base = bases.get(digest);
        const onFailure = (error: unknown): undefined => {
          failed.add(source);
          return this.#onFailure(source, error, 1);
        };
        // Once for each blob: a small change is fetched and stored as such.
        const comparing =
          compared.get(digest) ??
          this.#large
            .fetchIfClose(source, { digest, size, base }, patienceWith(source, signal))
            .catch(onFailure);
        compared.set(digest, comparing);
        await comparing;
        if (this.#blobs.size(digest) === size) {
          missing.delete(digest);
          return true;
        }
        const by = { base, ...patienceWith(source, signal) };
        const bytes = await this.arriving.bring(source, part, by).catch(onFailure);
        if (bytes !== undefined) this.#onBytes(source, bytes);
        return bytes !== undefined;
      },
    });
  }

  /** Asks the sources in order with a short time-out. Returns those that are late, or were skipped for that. */
  async #askBriefly(
    sources: readonly string[],
    { missing, bases }: Pick<Fetch, "missing" | "bases">,
  ): Promise<{ readonly late: readonly string[]; readonly haveAnswered: boolean }> {
    const late: string[] = [];
    let haveAnswered = true;
    for (const source of sources) {
      if (missing.size === 0 || this.isStopped) return { late, haveAnswered: false };
      const by = { missing, bases, timeoutMs: shortTimeoutMs, isStrict: this.#isStrict };
      if (!this.#late.has(source) && (await this.#fetchFrom(source, by))) continue;
      haveAnswered = false;
      // Looked at now: by the end of the round, a first delay is forgiven.
      if (this.#late.has(source)) late.push(source);
    }
    return { late, haveAnswered };
  }

  /** Gives slow sources their time. Returns false if a turn ended early, because the content turned up elsewhere. */
  async #askPatiently(
    sources: readonly string[],
    { missing, bases }: Pick<Fetch, "missing" | "bases">,
    turns: Turns | undefined,
  ): Promise<boolean> {
    for (const source of turns?.order(sources) ?? sources) {
      if (missing.size === 0 || this.isStopped) break;
      const { signal, abort, end } = stopWith(this.#stop.signal);
      setMaxListeners(0, signal);
      if (this.#isStrict) turns?.untilOver(source, missing, signal).then(abort, abort);
      try {
        await this.#fetchFrom(source, { missing, bases, timeoutMs: stallMs, signal });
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
    if (mismatch !== undefined) checkSize(mismatch.digest, mismatch.stored, mismatch.said);
    return missing;
  }

  /** The sources to ask, in order. In the first rounds near ones spare the sources that every host knows. */
  #order(hint: string | undefined, poorRounds: number): readonly string[] {
    const near = this.#swarm?.near ?? [];
    const isNearEnough = near.length > 0 && poorRounds < poor.rounds;
    const others = isNearEnough ? [] : this.#random.shuffled(this.#sources());
    return [...new Set([...(hint === undefined ? [] : [hint]), ...near, ...others])];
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
  async #fetchFrom(source: string, fetch: Fetch): Promise<boolean> {
    const { missing, bases, ...patience } = fetch;
    const small: Digest[] = [];
    for (const [digest, size] of missing) if (size <= limits.packedBlobBytesMax) small.push(digest);
    try {
      await this.#small.fetch(source, small, { missing, ...patience });
      const large = [...missing].filter(([, size]) => size > limits.packedBlobBytesMax);
      await twoAtOnce(large, async ([digest, size]) => {
        const blob = { digest, size, base: bases.get(digest) };
        const onBytes = (bytes: number): void => this.#onBytes(source, bytes);
        await this.arriving.complete(source, blob, {
          signal: this.#stop.signal,
          ...patience,
          onBytes,
        });
        await this.#large.fetch(source, blob, patience);
        if (this.#blobs.size(digest) === size) missing.delete(digest);
      });
      this.#late.delivered(source);
      return true;
    } catch (error) {
      this.#onFailure(source, error, missing.size);
      return error instanceof ServerError && error.status === 404;
    }
  }

  /** Records a source's failure. Rethrows errors that are not the source's fault. */
  #onFailure(source: string, error: unknown, missing: number): undefined {
    if (isOwnFault(error)) throw error;
    if (!(error instanceof ServerError)) this.#late.failed(source);
    if (isTooSlow(error)) this.#lagged.failed(source);
    if (error instanceof BlobError)
      this.#log.warn({ source, reason: error.message }, "content: wrong bytes");
    this.#log.debug({ source, missing, reason: String(error) }, "content: source failed");
  }
}
