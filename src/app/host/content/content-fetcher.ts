import { BoundedSet, type Digest, limits } from "../../../core/base/index.ts";
import {
  blobsOf,
  type ChangeList,
  type ChangesRef,
  type EncodedChanges,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import { BlobFetcher } from "./blob-fetcher.ts";
import { ChangeLists, type ListBudget } from "./change-lists.ts";
import type { ChunkedDownloads } from "./chunked-downloads.ts";
import { type CopySource, filesOf } from "./copy-source.ts";
import {
  type BlobFetchOptions,
  type BlobNeed,
  bestEffort,
  type FetchHints,
  findingBases,
  ignoreWrongSize,
  type Need,
  needsByDigest,
} from "./fetch-options.ts";
import { IncomingRelays } from "./incoming-relays.ts";
import { missingBlobs } from "./missing-blobs.ts";
import { offeredListBytesMax } from "./offers.ts";
import { countParts, piecesOf } from "./pieces.ts";
import { requireRoom } from "./room.ts";
import type { FetcherDeps } from "./source-transfers.ts";

const always = (): boolean => true;

/** Content up to this size is requested at once: asking the swarm for offers would cost more than it, bytes. */
const unofferedBytesMax = 4096;

/** Parts of large blobs that are fetched from the swarm at once, and that an update may have even beyond that. */
const swarmParts = { max: 65_536, free: 128 };

/** Interval at which a download checks for new copies, milliseconds. */
const copyPollMs = 1000;

/** A wait for a change list is reported after this time, milliseconds. */
const overdueMs = 30_000;

interface RunningFetch {
  readonly done: Promise<EncodedChanges | undefined>;
  readonly isWanted: () => boolean;
}

/** How long a caller waits for a fetch with other needs before it starts its own, milliseconds. */
const joinMs = 5000;

/** Waits for another caller's fetch: briefly, or until its last round is over if that caller has given it up. */
async function hasEnded({ done, isWanted }: RunningFetch): Promise<boolean> {
  const untilMs = performance.now() + joinMs;
  const ended = done.then(always, always);
  return (await waitWhile(ended, () => !isWanted() || performance.now() < untilMs)) === true;
}

/** A fetch fails if its record misstates the size, so records with different sizes share none. */
const keyOf = ({ digest, bytes }: ChangesRef): string => `${digest} ${bytes}`;

/** Fetches the content of updates: their change lists, and the blobs that these name. */
export class ContentFetcher {
  readonly #blobs: BlobStore;
  readonly #fetcher: BlobFetcher;
  /**
   * Fetches in progress. Bound: the change lists of published updates, and of pending ones up to `fetchingBytesMax` per
   * publisher; a fetch ends when no caller needs it.
   */
  readonly #running = new Map<string, RunningFetch>();
  /** The lists that execution or a published height has needed lately. */
  readonly #requiredLists = new BoundedSet<Digest>(limits.pendingUpdatesMax, "oldest");
  /** Bound: one for execution, and one for the next incomplete height. */
  readonly #waits = new Set<{ readonly digest: Digest; readonly sinceMs: number }>();
  #swarmParts = 0;
  readonly lists: ChangeLists;
  readonly copies?: CopySource | undefined;
  readonly incoming: IncomingRelays;
  /** Large blobs that are being fetched in parts. Other hosts can already fetch the parts that have arrived. */
  readonly chunked: ChunkedDownloads;

  constructor(deps: FetcherDeps & { readonly copies?: CopySource; readonly budget?: ListBudget }) {
    this.copies = deps.copies;
    this.#blobs = deps.blobs;
    this.#fetcher = new BlobFetcher(deps);
    this.lists = new ChangeLists(deps.blobs, deps.budget);
    this.incoming = new IncomingRelays(deps.blobs, deps.sources);
    this.chunked = this.#fetcher.chunked;
  }

  stop(): void {
    this.#fetcher.stop();
  }

  get isStopped(): boolean {
    return this.#fetcher.isStopped;
  }

  /** Whether this host cannot follow the order without a blob, so that not even a takedown keeps it out. */
  isRequiredList(digest: Digest): boolean {
    return this.#requiredLists.has(digest);
  }

  /** Records that execution reads a blob as a change list. */
  requireList(digest: Digest): void {
    this.#requiredLists.add(digest);
    this.#blobs.space.prioritise(digest);
  }

  /** Returns a change list that a quorum has voted for. Retries until it has the list or is stopped. */
  changes(ref: ChangesRef): Promise<EncodedChanges> {
    this.requireList(ref.digest);
    const wait = { digest: ref.digest, sinceMs: performance.now() };
    this.#waits.add(wait);
    return this.#list(ref).finally(() => this.#waits.delete(wait));
  }

  /** A change list for which {@link changes} has waited for long. */
  get overdueList(): Digest | undefined {
    const [oldest] = this.#waits;
    return oldest && performance.now() > oldest.sinceMs + overdueMs ? oldest.digest : undefined;
  }

  async #list(ref: ChangesRef, hint?: string): Promise<EncodedChanges> {
    if (this.lists.get(ref.digest) === undefined)
      // Execution needs the blob to refuse a record that misstates its size.
      await this.#fetcher
        .fetch([[ref.digest, ref.bytes]], { hint, changes: ref.digest })
        .catch(ignoreWrongSize);
    return this.lists.read(ref.digest);
  }

  /** Fetches blobs of an update, once its relay has ended or brings nothing that the caller needs. */
  async #fetchAfterRelay(
    ref: ChangesRef,
    blobs: () => Iterable<readonly [Digest, number]>,
    options: BlobFetchOptions,
  ): Promise<void> {
    const { hint, isNeeded = always, isWanted = always, isOptional = false } = options;
    const isAwaited = (digest: Digest): boolean =>
      isWanted() && isNeeded(digest, isOptional ? "best-effort" : "required");
    await this.incoming.drain(ref, { hint, blobs, isAwaited });
    await this.#fetcher.fetch(blobs(), { ...options, changes: ref.digest });
  }

  /** Fetches the files of a list. Their sizes are only claims, so all fetches share a limit on the parts that they track. */
  async #fetchFiles(
    ref: ChangesRef,
    changes: ChangeList,
    options: BlobFetchOptions,
  ): Promise<void> {
    const parts = countParts(changes);
    const isSwarmed = parts <= swarmParts.free || this.#swarmParts + parts <= swarmParts.max;
    const charged = isSwarmed ? parts : 0;
    this.#swarmParts += charged;
    try {
      const update = isSwarmed ? swarmUpdate(ref, changes) : undefined;
      await this.#fetchAfterRelay(ref, () => blobsOf(changes), { ...options, update });
    } finally {
      this.#swarmParts -= charged;
    }
  }

  /**
   * Ensures that the change list of a published update and every needed blob that it names are stored. Returns false if
   * the fetcher was stopped first.
   */
  async complete(ref: ChangesRef, hints: FetchHints): Promise<boolean> {
    const { isWanted = always } = hints;
    this.requireList(ref.digest);
    for (let runMs = copyPollMs; isWanted() && !this.isStopped; runMs *= 2) {
      const version = this.copies?.version;
      if (this.copies?.isEmpty === false)
        await this.#takeCopies(ref, hints).catch((error: unknown) =>
          this.#rethrowUnlessStopped(error),
        );
      // A long download starts again when new copies appear, but ever more rarely: its own retries need time.
      const untilMs = performance.now() + runMs;
      const isCurrent = (): boolean =>
        isWanted() && (this.copies?.version === version || performance.now() < untilMs);
      // A round with one source can last for hours. It skips the blobs that the copies supply meanwhile.
      const fetching = this.ensure(ref, { ...hints, isWanted: isCurrent, isUrgent: true });
      if ((await waitWhile(fetching, isCurrent)) !== undefined) return true;
    }
    return false;
  }

  async #takeCopies(ref: ChangesRef, { before, need }: FetchHints): Promise<void> {
    const changes = await runInSlices((await this.changes(ref)).read());
    if (!changes.ok) return;
    const found = await runInSlices(findingBases(changes.value, before));
    const bases = new Map([...found].filter(([, base]) => this.#blobs.has(base)));
    await this.copies?.supply(
      filesOf(changes.value, bases),
      (file) => need?.(file, "best-effort") ?? true,
    );
  }

  /**
   * Returns a change list once it and every needed blob that it names are durable; `undefined` if it was stopped, or
   * the content is not wanted any more.
   */
  async ensure(ref: ChangesRef, hints: FetchHints = {}): Promise<EncodedChanges | undefined> {
    const { isWanted = always } = hints;
    while (isWanted() && !this.isStopped) {
      const list = await this.#joinOrStart(ref, hints);
      // `undefined` means that another caller's fetch has ended, so this caller starts its own.
      if (list !== undefined) return this.isStopped ? undefined : list;
    }
    return undefined;
  }

  async #joinOrStart(ref: ChangesRef, hints: FetchHints): Promise<EncodedChanges | undefined> {
    const running = this.#running.get(keyOf(ref));
    if (running === undefined) return this.#start(ref, hints).done;
    // Its result proves nothing: blobs that it found stored may have been removed before this caller needed them.
    if (hints.isUrgent !== true) return void (await running.done);
    // A fetch for another caller may wait forever for a file that this caller can do without.
    return (await hasEnded(running)) ? undefined : this.#ensure(ref, hints);
  }

  #start(ref: ChangesRef, hints: FetchHints): RunningFetch {
    const done = this.#ensure(ref, hints).finally(() => this.#running.delete(keyOf(ref)));
    const running = { done, isWanted: hints.isWanted ?? always };
    this.#running.set(keyOf(ref), running);
    return running;
  }

  async #ensure(
    ref: ChangesRef,
    { hint, before, need, isWanted = always }: FetchHints,
  ): Promise<EncodedChanges | undefined> {
    this.#blobs.space.prioritise(ref.digest);
    await this.#fetchAfterRelay(ref, () => [[ref.digest, ref.bytes]], { hint, isWanted });
    if (!isWanted()) return undefined;
    const list = await this.#list(ref, hint).catch((error: unknown) =>
      this.#rethrowUnlessStopped(error),
    );
    if (list === undefined) return undefined;
    const changes = await runInSlices(list.read());
    // A malformed list names no blobs. Execution rejects it on every host alike.
    if (changes.ok && !(await this.hasAll(changes.value))) {
      const bases = await runInSlices(findingBases(changes.value, before));
      const isNeeded =
        need === undefined ? undefined : await runInSlices(needsByDigest(changes.value, need));
      const options = { hint, bases, isNeeded, isWanted };
      const isExempt = (digest: Digest): boolean =>
        bases.has(digest) || isNeeded?.(digest, "required") === false;
      await requireRoom(this.#blobs, blobsOf(changes.value), async () => isExempt);
      await this.#fetchFiles(ref, changes.value, options);
      if (!isWanted()) return undefined;
    }
    return list;
  }

  /** Whether every file of a list is stored now, with the size that it states. */
  async hasAll(changes: ChangeList): Promise<boolean> {
    const { missing, mismatch } = await runInSlices(
      missingBlobs(this.#blobs, blobsOf(changes), { limit: 1 }),
    );
    return missing.size === 0 && mismatch === undefined;
  }

  /**
   * Prefetches the content of an update before it is published, as far as the sources have it. Returns the change list
   * if it is stored afterwards. Anything still missing is fetched once it is needed, also a blob whose earlier version
   * has yet to arrive.
   */
  async prefetch(
    ref: ChangesRef,
    { before, isWanted, need }: Required<Pick<FetchHints, "before" | "isWanted" | "need">>,
    { isSwarmOnly = false }: Pick<BlobFetchOptions, "isSwarmOnly"> = {},
  ): Promise<EncodedChanges | undefined> {
    if (isSwarmOnly && ref.bytes > offeredListBytesMax) return undefined;
    const optional = { isNeeded: bestEffort, isWanted, isOptional: true };
    await this.#fetchAfterRelay(ref, () => [[ref.digest, ref.bytes]], optional);
    if (!this.#blobs.has(ref.digest)) return undefined;
    const list = await this.lists.read(ref.digest);
    const changes = await runInSlices(list.read());
    if (!changes.ok) return list;
    const bases = await runInSlices(findingBases(changes.value, before));
    const lacksCopy: Need = (file, level) =>
      (need?.(file, level) ?? true) && this.copies?.maySupply(file) !== true;
    const actualNeed = await runInSlices(needsByDigest(changes.value, lacksCopy));
    const isNeeded: BlobNeed = (digest, level) => {
      const base = bases.get(digest);
      const lacksBase = base !== undefined && !this.#blobs.has(base);
      return level === "best-effort" && !lacksBase && actualNeed(digest, level);
    };
    const options = { bases, isNeeded, isWanted, isOptional: true, isSwarmOnly };
    await this.#fetchFiles(ref, changes.value, options);
    return list;
  }

  #rethrowUnlessStopped(error: unknown): undefined {
    if (this.isStopped) return undefined;
    throw error;
  }

  /**
   * Fetches those blobs that some source has, also if a size is wrong. Returns how many are still missing. A caller
   * that will not ask again passes `isFinal`, to wait for the end of an outage.
   */
  async fetchAvailable(
    wanted: ReadonlyMap<Digest, number>,
    { isFinal = false }: { readonly isFinal?: boolean } = {},
  ): Promise<number> {
    const missing = (): readonly (readonly [Digest, number])[] =>
      [...wanted].filter(([digest]) => !this.#blobs.has(digest));
    for (let isDone = false; !isDone;)
      isDone =
        (await this.#fetcher
          .fetch(missing(), { isNeeded: bestEffort, failsFast: !isFinal })
          .then(always, ignoreWrongSize)) ?? false;
    return missing().length;
  }

  /** See {@link BlobFetcher.bufferedBytes}. */
  bufferedBytes(digest: Digest): number {
    return this.#fetcher.bufferedBytes(digest);
  }

  /** See {@link BlobFetcher.fetchEarly}. */
  fetchEarly(...args: Parameters<BlobFetcher["fetchEarly"]>): Promise<boolean> {
    return this.#fetcher.fetchEarly(...args);
  }
}

/**
 * Describes an update for the swarm. Returns `undefined` if its change list is too long for any host to offer pieces,
 * or if it is tiny.
 */
function swarmUpdate(
  { digest, bytes }: ChangesRef,
  changes: ChangeList,
): BlobFetchOptions["update"] {
  const isTiny =
    bytes <= unofferedBytesMax &&
    [...blobsOf(changes)].reduce((sum, [, size]) => sum + size, 0) <= unofferedBytesMax;
  return bytes <= offeredListBytesMax && !isTiny
    ? { changes: digest, pieces: piecesOf(changes) }
    : undefined;
}

/** Returns the result of `work`; `undefined` if the condition ends first. */
function waitWhile<T>(work: Promise<T>, condition: () => boolean): Promise<T | undefined> {
  let timer: NodeJS.Timeout | undefined;
  const ended = new Promise<undefined>((resolve) => {
    timer = setInterval(() => condition() || resolve(undefined), copyPollMs).unref();
  });
  return Promise.race([work, ended]).finally(() => clearInterval(timer));
}
