import { LRUCache } from "lru-cache";
import { type Digest, limits } from "../../../core/base/index.ts";
import {
  type ChangeList,
  countChanges,
  EncodedChanges,
  type MirrorState,
  quotaWeightOf,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { Limiter, runInSlices } from "../../shared/async/index.ts";
import { readChangeList } from "../store/index.ts";

/** A list that is unused for this long is evicted, milliseconds. */
const idleMs = 60_000;
/** A new list of at least `memoryBytes` evicts other such lists that have been unused for `idleMs`. */
const large = { memoryBytes: 4 * 1024 * 1024, idleMs: 3000 };

/** Several parts of a large update must fit, however small the budget of a commit is. */
const weightMax = 4;

/** Longer blobs are decoded one after the other, bytes. */
const unqueuedBytesMax = 1024 * 1024;
/** Stands in the cache for a blob that has failed to decode. */
const noList = new EncodedChanges(new Uint8Array(0));

/** The budget of this epoch's commits, and the largest so far. */
export type ListBudget = Pick<MirrorState, "commitChanges" | "largestBudget">;

const largest: ListBudget = { commitChanges: limits.changesMax, largestBudget: limits.changesMax };

function shared<T>(
  running: Map<Digest, Promise<T>>,
  digest: Digest,
  work: () => Promise<T>,
): Promise<T> {
  const done = running.get(digest) ?? work().finally(() => running.delete(digest));
  running.set(digest, done);
  return done;
}

/**
 * Reads the change lists of updates for the whole host, and caches the most recently used ones. Publishing, fetching,
 * execution and offers all share this cache, so a list is read from disk and decoded once.
 */
export class ChangeLists {
  readonly #blobs: BlobStore;
  readonly #budget: ListBudget;
  readonly #cached: LRUCache<Digest, EncodedChanges>;
  /** Reads in progress, which all their callers share. Bound: one per stored blob. */
  readonly #reading = new Map<Digest, Promise<EncodedChanges>>();
  /** The same for decodings. Bound: one per stored blob. */
  readonly #decoding = new Map<Digest, Promise<ChangeList | undefined>>();
  /** Anybody can have a large blob decoded, so only one is in memory for that at a time. */
  readonly #largeDecodings = new Limiter(1, Number.POSITIVE_INFINITY);

  constructor(blobs: BlobStore, budget: ListBudget = largest) {
    const longestBytes = limits.changeListBytesMax / Math.min(weightMax, quotaWeightOf(budget));
    this.#budget = { commitChanges: budget.commitChanges, largestBudget: budget.largestBudget };
    this.#blobs = blobs;
    this.#cached = new LRUCache({
      maxSize: Math.ceil(1.25 * longestBytes),
      // Every list fits, also one from an epoch with a larger budget.
      sizeCalculation: ({ memoryBytes }) => Math.min(memoryBytes, Math.floor(longestBytes)),
      ttl: idleMs,
      ttlAutopurge: true,
      updateAgeOnGet: true,
    });
  }

  /** Returns a list only if it is cached. Execution uses this method because it is synchronous. */
  get(digest: Digest): EncodedChanges | undefined {
    return this.#cached.get(digest);
  }

  /** Reads a list that is in the blob store. Throws a `BlobError` if it is missing or damaged there. */
  async read(digest: Digest): Promise<EncodedChanges> {
    const cached = this.get(digest);
    const read = async (): Promise<EncodedChanges> =>
      this.add(digest, await readChangeList(this.#blobs, digest, this.#budget));
    return cached ?? shared(this.#reading, digest, read);
  }

  /**
   * Returns a stored blob as a change list; `undefined` if it is none, or is not stored. That a record names a blob as
   * its list is only a claim: nothing may keep or vouch for the blob before this has succeeded.
   */
  decode(digest: Digest): Promise<ChangeList | undefined> {
    const decode = (): Promise<ChangeList | undefined> => this.#decode(digest);
    const isLarge = (this.#blobs.size(digest) ?? 0) > unqueuedBytesMax;
    return shared(
      this.#decoding,
      digest,
      isLarge ? () => this.#largeDecodings.run(decode) : decode,
    );
  }

  /** Like {@link decode}, if the list is all that a record claims it to be. */
  async decodeFor({
    changes,
    tree,
  }: Pick<UpdateRecord, "changes" | "tree">): Promise<ChangeList | undefined> {
    if (this.#blobs.size(changes.digest) !== changes.bytes) return undefined;
    const list = await this.decode(changes.digest);
    return list?.tree === tree ? list : undefined;
  }

  async #decode(digest: Digest): Promise<ChangeList | undefined> {
    if (!this.#blobs.has(digest)) return undefined;
    const list = await this.read(digest).catch((error: unknown) => {
      // A damaged blob becomes a suspect. After any other error, the list must not count as absent.
      if (this.#blobs.has(digest)) throw error;
    });
    const decoded = list && (await runInSlices(list.read()));
    if (decoded?.ok === false) this.#cached.set(digest, noList);
    return decoded?.ok === true ? decoded.value : undefined;
  }

  /** Caches a list that is in the blob store now. Returns the cached one, which may have been decoded already. */
  add(digest: Digest, encoded: EncodedChanges): EncodedChanges {
    const cached = this.get(digest);
    if (cached !== undefined) return cached;
    // No commit of this network can have published it, and decoding it could take all memory.
    const list = countChanges(encoded.bytes) > this.#budget.largestBudget ? noList : encoded;
    if (list.memoryBytes >= large.memoryBytes) this.#evictIdleLargeLists();
    this.#cached.set(digest, list);
    return list;
  }

  #evictIdleLargeLists(): void {
    for (const [digest, { memoryBytes }] of [...this.#cached]) {
      const isIdle = idleMs - this.#cached.getRemainingTTL(digest) >= large.idleMs;
      if (memoryBytes >= large.memoryBytes && isIdle) this.#cached.delete(digest);
    }
  }
}
