import { LRUCache } from "lru-cache";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { ChangeList, EncodedChanges } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import { readChangeList } from "../store/index.ts";

/** A list that is unused for this long is evicted, milliseconds. */
const idleMs = 60_000;
/** A new list of at least `memoryBytes` evicts other such lists that have been unused for `idleMs`. */
const large = { memoryBytes: 4 * 1024 * 1024, idleMs: 3000 };

/**
 * Reads the change lists of updates for the whole host, and caches the most recently used ones. Publishing, fetching,
 * execution and offers all share this cache, so a list is read from disk and decoded once.
 */
export class ChangeLists {
  readonly #blobs: BlobStore;
  readonly #cached = new LRUCache<Digest, EncodedChanges>({
    // The longest list always fits.
    maxSize: limits.changeListBytesMax + 64 * 1024 * 1024,
    sizeCalculation: ({ memoryBytes }) => memoryBytes,
    ttl: idleMs,
    ttlAutopurge: true,
    updateAgeOnGet: true,
  });

  constructor(blobs: BlobStore) {
    this.#blobs = blobs;
  }

  /** Returns a list only if it is cached. Execution uses this method because it is synchronous. */
  get(digest: Digest): EncodedChanges | undefined {
    return this.#cached.get(digest);
  }

  /** Reads a list that is in the blob store. Throws a `BlobError` if it is missing or damaged there. */
  async read(digest: Digest): Promise<EncodedChanges> {
    const cached = this.get(digest);
    if (cached !== undefined) return cached;
    return this.add(digest, await readChangeList(this.#blobs, digest));
  }

  /**
   * Returns a stored blob as a change list; `undefined` if it is none, or is not stored. That a record names a blob as
   * its list is only a claim: nothing may keep or vouch for the blob before this has succeeded.
   */
  async decode(digest: Digest): Promise<ChangeList | undefined> {
    if (!this.#blobs.has(digest)) return undefined;
    const list = await this.read(digest).catch((error: unknown) => {
      // The store drops a damaged blob. After any other error, the list must not count as absent.
      if (this.#blobs.has(digest)) throw error;
    });
    const decoded = list && (await runInSlices(list.read()));
    return decoded?.ok === true ? decoded.value : undefined;
  }

  /** Caches a list that is in the blob store now. Returns the cached one, which may have been decoded already. */
  add(digest: Digest, list: EncodedChanges): EncodedChanges {
    const cached = this.get(digest);
    if (cached !== undefined) return cached;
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
