import { type Digest, limits, Prng } from "../../core/base/index.ts";
import {
  blobsOf,
  type ChangeList,
  type ChangesRef,
  type EncodedChanges,
} from "../../core/mirror/index.ts";
import { BlobError, type BlobStore, StorageError } from "../../io/ports/index.ts";
import { twoAtOnce } from "../client/index.ts";
import { Avoided, ServerError, stallMs } from "../http/index.ts";
import { runInSlices } from "../pace/index.ts";
import type { Log } from "../telemetry/index.ts";
import { ArrivingBlobs } from "./arriving-blobs.ts";
import { ChangeLists } from "./change-lists.ts";
import { type ContentSources, ContentSwarm } from "./content-swarm.ts";
import { LargeContent } from "./large-content.ts";
import { missingBlobs } from "./missing-blobs.ts";
import { offeredListBytesMax } from "./offers.ts";
import { piecesOf } from "./pieces.ts";
import { SmallContent } from "./small-content.ts";
import {
  type Bases,
  basesOf,
  checkSize,
  fruitlessMax,
  givingUp,
  isWorthIt,
  needsOf,
  noBases,
  type Origin,
  type Wanted,
  WrongSizeError,
} from "./wanted.ts";

const always = (): boolean => true;

/** What to fetch, and for how many milliseconds a source may be silent. */
interface Fetch {
  readonly missing: Map<Digest, number>;
  readonly bases: Bases;
  readonly patienceMs: number;
}

/** Time-out after which a silent source is skipped in favour of others, milliseconds. */
const shortPatienceMs = 700;
/** The same while hosts fetch an update together. */
const togetherPatienceMs = 3000;
/** For how long a silent source is asked only after the others, milliseconds. */
const lateMs = { firstMs: 1000, longestMs: 30_000 };

const completeKept = 1024;
/** Rounds in which only near sources are asked, if there are any. */
const nearRounds = 2;
const retryMs = { first: 200, longest: 5000 };

/** Fetches content by digest from any source. It stores only bytes that match their digest. */
export class ContentFetcher {
  readonly #blobs: BlobStore;
  readonly #sources: () => readonly string[];
  readonly #log: Log;
  readonly #random = new Prng(Math.floor(Math.random() * 2 ** 32));
  readonly #running = new Map<Digest, Promise<EncodedChanges | undefined>>();
  readonly #small: SmallContent;
  readonly #large: LargeContent;
  readonly lists: ChangeLists;
  /** Change lists whose content was complete. */
  readonly #complete = new Set<Digest>();
  /** Sources that were silent, and are asked only after the others. */
  readonly #late = new Avoided(lateMs);
  readonly #stop = new AbortController();
  readonly #onBytes: (source: string, bytes: number) => void;

  readonly #swarm: ContentSwarm | undefined;
  /** Large blobs that arrive in parts. Others can fetch these parts already. */
  readonly arriving: ArrivingBlobs;

  constructor(options: {
    readonly blobs: BlobStore;
    readonly sources: () => readonly string[];
    readonly intake?: Pick<BlobStore, "putLarge">;
    readonly log: Log;
    readonly onBytes: (source: string, bytes: number) => void;
    /** Hosts that fetch the same content; `undefined` to fetch from the sources only. */
    readonly together?: ContentSources | undefined;
  }) {
    this.#blobs = options.blobs;
    this.lists = new ChangeLists(options.blobs);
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

  /** Returns a change list, and fetches it first if it is not stored. Retries until it has the list or is stopped. */
  async changes(ref: ChangesRef, hint?: string): Promise<EncodedChanges> {
    if (this.lists.get(ref.digest) === undefined)
      await this.#persist([[ref.digest, ref.bytes]], { hint });
    return this.lists.read(ref.digest);
  }

  /**
   * Makes sure that a change list and every needed blob that it names are stored. Returns false if it was stopped
   * before.
   */
  async complete(ref: ChangesRef, from: Origin): Promise<boolean> {
    return this.#complete.has(ref.digest) || (await this.ensure(ref, from)) !== undefined;
  }

  /**
   * Returns a change list once it and every needed blob that it names are durable; `undefined` if it was stopped, or
   * the content is not wanted any more.
   */
  async ensure(ref: ChangesRef, from: Origin = {}): Promise<EncodedChanges | undefined> {
    const { isWanted = always } = from;
    while (isWanted() && !this.isStopped) {
      let running = this.#running.get(ref.digest);
      if (running === undefined) {
        running = this.#ensure(ref, from).finally(() => this.#running.delete(ref.digest));
        this.#running.set(ref.digest, running);
      }
      const bytes = await running;
      // Otherwise the caller that started it does not want the content any more, and this one continues.
      if (bytes !== undefined) return this.isStopped ? undefined : bytes;
    }
    return undefined;
  }

  async #ensure(
    ref: ChangesRef,
    { hint, before, need, isWanted = always }: Origin,
  ): Promise<EncodedChanges | undefined> {
    await this.#persist([[ref.digest, ref.bytes]], { hint, isWanted });
    if (!isWanted()) return undefined;
    const list = await this.changes(ref, hint).catch((error: unknown) =>
      this.#unlessStopped(error),
    );
    if (list === undefined) return undefined;
    const changes = await runInSlices(list.read());
    // A malformed list names no blobs. Execution refuses it on every host alike.
    if (changes.ok) {
      const bases = before === undefined ? noBases : basesOf(changes.value, before);
      const needOf =
        need === undefined ? undefined : await runInSlices(needsOf(changes.value, need));
      const of = { hint, bases, needOf, isWanted, update: offered(ref, changes.value) };
      await this.#persist(blobsOf(changes.value), of);
      if (!isWanted()) return undefined;
    }
    if (!this.isStopped) this.#noteComplete(ref.digest);
    return list;
  }

  /**
   * Fetches the content of an update before it is published, as far as some source has it. Returns the change list if
   * that is stored then. Whatever is still missing is fetched once it is needed.
   */
  async ahead(
    ref: ChangesRef,
    { before, isWanted, need }: Required<Pick<Origin, "before" | "isWanted" | "need">>,
  ): Promise<EncodedChanges | undefined> {
    const isList = (): "if-there" => "if-there";
    await this.#persist([[ref.digest, ref.bytes]], { needOf: isList, isWanted });
    if (!this.#blobs.has(ref.digest)) return undefined;
    const list = await this.lists.read(ref.digest);
    const changes = await runInSlices(list.read());
    if (!changes.ok) return list;
    const bases = before === undefined ? noBases : basesOf(changes.value, before);
    const wantedOf = need === undefined ? isList : await runInSlices(needsOf(changes.value, need));
    const needOf = (digest: Digest) => (wantedOf(digest) === "no" ? "no" : "if-there");
    const of = { bases, needOf, isWanted, update: offered(ref, changes.value) };
    await this.#persist(blobsOf(changes.value), of);
    return list;
  }

  #noteComplete(digest: Digest): void {
    this.#complete.add(digest);
    if (this.#complete.size > completeKept)
      for (const oldest of this.#complete) return void this.#complete.delete(oldest);
  }

  #unlessStopped(error: unknown): undefined {
    if (this.isStopped) return undefined;
    throw error;
  }

  /** Fetches blobs, as far as some source has them. Returns how many are still missing. */
  async ifThere(wanted: ReadonlyMap<Digest, number>): Promise<number> {
    await this.#persist(wanted, { needOf: () => "if-there" });
    return [...wanted.keys()].filter((digest) => !this.#blobs.has(digest)).length;
  }

  /** Fetches blobs until all are stored, or until it is stopped. */
  async all(wanted: ReadonlyMap<Digest, number>): Promise<void> {
    await this.#persist(wanted, {});
  }

  /** Asks one source once for a large blob of an update that is not ordered yet. Returns whether it is stored then. */
  async early(
    source: string,
    blob: { readonly digest: Digest; readonly size: number; readonly by: string },
  ): Promise<boolean> {
    try {
      if (blob.size > limits.packedBlobBytesMax)
        await this.#large.early(source, blob, togetherPatienceMs);
    } catch (error) {
      if (error instanceof StorageError) throw error;
      // The publisher may have lied as well as the source.
      this.#log.debug({ source, reason: String(error) }, "content: an early fetch failed");
    }
    return this.#blobs.has(blob.digest);
  }

  /** Fetches a missing blob that a client requested. */
  async one(digest: Digest, size: number, isWanted: () => boolean): Promise<void> {
    await this.#persist([[digest, size]], { isWanted });
  }

  /** Fetches all of `wanted`: from the hinted source first, then from the others in random order. */
  async #persist(
    wanted: Iterable<readonly [Digest, number]>,
    { hint, update, bases = noBases, needOf = () => "yes", isWanted = always }: Wanted,
  ): Promise<void> {
    let [backoff, fruitless] = [retryMs.first, 0];
    let missing = await this.#missing(wanted);
    if (update !== undefined) {
      await runInSlices(givingUp(missing, (digest) => needOf(digest) === "no"));
      await this.#fetchTogether(update, { missing, bases, isWanted });
    }
    while (missing.size > 0 && !this.isStopped && isWanted()) {
      fruitless = await this.#askOnce(missing, { hint, bases, needOf, fruitless });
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
      hint,
      bases,
      needOf,
      fruitless,
    }: Pick<Wanted, "hint"> & {
      readonly bases: Bases;
      readonly needOf: NonNullable<Wanted["needOf"]>;
      readonly fruitless: number;
    },
  ): Promise<number> {
    await runInSlices(givingUp(missing, (digest) => !isWorthIt(needOf(digest), fruitless)));
    const before = missing.size;
    const sources = this.#order(hint, fruitless);
    const by = fruitless < fruitlessMax ? bases : noBases;
    const haveAnswered = await this.#askAll(missing, sources, by);
    if (missing.size < before) return 0;
    // No source has the rest, so blobs that are wanted only if some source has them are given up.
    if (haveAnswered && sources.length >= this.#sources().length)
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
    await this.#swarm?.run(changes, {
      ...{ pieces, missing },
      isOver: () => this.isStopped || !isWanted(),
      fetch: async (source, some) => {
        const asked = [...some.keys()];
        const by = { missing: some, bases, patienceMs: togetherPatienceMs };
        const isGood = await this.#fetchFrom(source, by);
        for (const digest of asked) if (!some.has(digest)) missing.delete(digest);
        return isGood;
      },
      fetchPart: async (source, part) => {
        const { digest, size } = part.blob;
        const by = { base: bases.get(digest), patienceMs: togetherPatienceMs };
        // Once for each blob: a small change is fetched and stored as such.
        const blob = { digest, size, base: by.base };
        const comparing =
          compared.get(digest) ??
          this.#large
            .fetchIfClose(source, blob, by.patienceMs)
            .catch((error) => this.#onFailure(source, error, 1));
        compared.set(digest, comparing);
        await comparing;
        if (this.#blobs.size(digest) === size) {
          missing.delete(digest);
          return true;
        }
        const bringing = this.arriving.bring(source, part, by);
        const bytes = await bringing.catch((error) => this.#onFailure(source, error, 1));
        if (bytes !== undefined) this.#onBytes(source, bytes);
        return bytes !== undefined;
      },
    });
  }

  /**
   * Asks the sources in order with a short time-out, and skips those that are silent. If something is still missing, it
   * asks the skipped ones again with the time-out that a slow source needs. Returns whether all sources answered.
   */
  async #askAll(
    missing: Map<Digest, number>,
    sources: readonly string[],
    bases: Bases,
  ): Promise<boolean> {
    let haveAnswered = true;
    for (const source of sources) {
      if (missing.size === 0 || this.isStopped) return false;
      if (this.#late.has(source)) continue;
      const by = { missing, bases, patienceMs: shortPatienceMs };
      haveAnswered = (await this.#fetchFrom(source, by)) && haveAnswered;
    }
    const late = sources.filter((source) => this.#late.has(source));
    for (const source of late) {
      if (missing.size === 0 || this.isStopped) return false;
      await this.#fetchFrom(source, { missing, bases, patienceMs: stallMs });
    }
    return haveAnswered && late.length === 0;
  }

  async #missing(wanted: Iterable<readonly [Digest, number]>): Promise<Map<Digest, number>> {
    const { missing, mismatch } = await runInSlices(missingBlobs(this.#blobs, wanted));
    if (mismatch !== undefined) checkSize(mismatch.digest, mismatch.stored, mismatch.said);
    return missing;
  }

  /** The sources to ask, in order. In the first rounds near ones spare the sources that every host knows. */
  #order(hint: string | undefined, fruitless: number): readonly string[] {
    const near = this.#swarm?.near ?? [];
    const isNearEnough = near.length > 0 && fruitless < nearRounds;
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
    const { missing, bases } = fetch;
    const small: Digest[] = [];
    for (const [digest, size] of missing) if (size <= limits.packedBlobBytesMax) small.push(digest);
    try {
      await this.#small.fetch(source, small, fetch);
      const large = [...missing].filter(([, size]) => size > limits.packedBlobBytesMax);
      await twoAtOnce(large, async ([digest, size]) => {
        const blob = { digest, size, base: bases.get(digest) };
        await this.#large.fetch(source, blob, fetch.patienceMs);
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
    if (error instanceof StorageError || error instanceof WrongSizeError) throw error;
    if (isSilence(error)) this.#late.failed(source);
    if (error instanceof BlobError)
      this.#log.warn({ source, reason: error.message }, "content: wrong bytes");
    this.#log.debug({ source, missing, reason: String(error) }, "content: source failed");
  }
}

/** Returns what other hosts need to offer content of an update. If the change list is too long, none of them does. */
function offered({ digest, bytes }: ChangesRef, changes: ChangeList): Wanted["update"] {
  return bytes <= offeredListBytesMax ? { changes: digest, pieces: piecesOf(changes) } : undefined;
}

/** Whether the source gave no answer, or stopped in the middle of one. */
function isSilence(error: unknown): boolean {
  return !(error instanceof ServerError) && !(error instanceof BlobError);
}
