import { constants, type Stats } from "node:fs";
import { mkdir, open, stat, truncate } from "node:fs/promises";
import { dirname } from "node:path";
import { BoundedMap, BoundedSet } from "../../core/base/index.ts";
import { diskSpace, ignoreAbsent, syncDirectory, writeFully } from "../files/index.ts";
import { type Bucket, BucketError, DiskFullError } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import type { ColdIndex } from "./cold-index.ts";
import { localPath } from "./large-directory.ts";

/** Unit in which bytes are restored. The next read is likely to need adjacent ones. */
export const restoreUnitBytes: number = 1024 * 1024;
/** Time for which a file stays on the disk after its last use, milliseconds. */
const pinnedMs = 30_000;
/** Files whose last use is remembered. */
const trackedFilesMax = 4096;
/** The end of a file that is compared with its object before an eviction. */
const comparedBytes = 256;

type Range = Readonly<Record<"start" | "end", number>>;

interface ColdCacheDeps {
  readonly directory: string;
  readonly index: ColdIndex;
  readonly bucket: Bucket;
  readonly volumes: BlobVolumes;
  readonly cacheBytes: number;
  /** Aborts long-running work. */
  readonly signal: AbortSignal;
  /** Called when restored bytes have filled the cache. */
  readonly onFull: () => void;
  /** Whether a file must not be evicted. */
  readonly isPinned: (name: string) => boolean;
  /** Called instead of an eviction if the bucket lacks the file, or has another one of that name. */
  readonly onMismatch: (name: string) => void;
  /** Whether the disk has a whole and intact file of this size. */
  readonly isIntact: (name: string, size: number) => Promise<boolean>;
}

/**
 * The local cache of files that are in a bucket. To evict a file, it replaces it by a hole (a sparse file) of the same
 * size. Code that reads a hole finds wrong checksums, and reads again with {@link ColdCache.whileRestored}. So no index of
 * the cached bytes is needed.
 */
export class ColdCache {
  readonly #deps: ColdCacheDeps;
  /** Maps each file to its last use, in milliseconds of the monotonic clock. */
  readonly #lastUsedMs = new BoundedMap<string, number>(trackedFilesMax, "oldest");
  /** Ranges that are being restored. Bound: one per range that a read is waiting for. */
  readonly #restoring = new Map<string, Promise<boolean>>();
  /** Objects that this process has seen in the bucket. */
  readonly #confirmed = new BoundedSet<string>(trackedFilesMax, "oldest");
  /** Reads that rely on restored bytes. Bound: the reads in progress. */
  readonly #reads = new Set<{ readonly name: string }>();
  /** How many evictions have begun. */
  evictions = 0;
  #eviction: Promise<void> = Promise.resolve();
  /** Bytes on the disk of files that are also in the bucket. */
  #localBytes = 0;
  /** A lower limit while the cache makes room for a write. */
  #ceilingBytes = Number.POSITIVE_INFINITY;
  /** The hand of the clock algorithm: the search for files to evict continues after this file. */
  #clockHand: string | undefined;
  /** The file that is being replaced by a hole. */
  #evicting: { readonly name: string; readonly done: Promise<void> } | undefined;

  constructor(deps: ColdCacheDeps) {
    this.#deps = deps;
  }

  get localBytes(): number {
    return this.#localBytes;
  }

  get isFull(): boolean {
    if (this.#localBytes > Math.min(this.#deps.cacheBytes, this.#ceilingBytes)) return true;
    if (this.#localBytes === 0) return false;
    // The cache yields to new content.
    const { freeBytes, reserveBytes } = diskSpace(this.#deps.directory);
    return freeBytes < 2 * reserveBytes;
  }

  /** Whether new content is about to be refused. Then even files that were just used give way. */
  get #isShort(): boolean {
    if (this.#localBytes > this.#ceilingBytes) return true;
    const { freeBytes, reserveBytes } = diskSpace(this.#deps.directory);
    return freeBytes < 1.5 * reserveBytes + restoreUnitBytes;
  }

  isUploaded(name: string): boolean {
    return this.#deps.index.sizeOf(name) !== undefined;
  }

  /** Whether a file is evicted, and the bucket lacks it: an index from a backup lists deleted objects. Throws BucketError. */
  async isLost(name: string): Promise<boolean> {
    const size = this.#deps.index.sizeOf(name);
    if (!size || this.#confirmed.has(name)) return false;
    const stats = await stat(this.#path(name)).catch(ignoreAbsent);
    if (stats !== undefined && stats.blocks * 512 >= size) return false;
    if ((await this.#deps.bucket.get(name, size - 1, size))?.length !== 1) return true;
    this.#confirmed.add(name);
    return false;
  }

  /** Counts the local bytes of a file that was just uploaded. */
  onUploaded(bytes: number): void {
    this.#localBytes += bytes;
  }

  #path(name: string): string {
    return localPath(this.#deps.directory, name);
  }

  /**
   * Restores a whole file. Returns false if the bucket does not have it, it was removed, or the store is closing. Throws
   * BucketError.
   */
  async restoreAll(name: string, size: number): Promise<boolean> {
    for (let offset = 0; offset < size; offset += restoreUnitBytes) {
      if (this.#deps.signal.aborted) return false;
      const end = Math.min(size, offset + restoreUnitBytes);
      if (!(await this.#restore(name, { start: offset, end }))) return false;
    }
    return true;
  }

  /** Creates a missing file as a hole, if the bucket has its content. Returns whether the bucket has it. */
  async createHole(name: string): Promise<boolean> {
    const size = this.#deps.index.sizeOf(name);
    if (size === undefined) return false;
    this.#deps.volumes.verify();
    await extendFile(this.#path(name), size);
    return true;
  }

  /**
   * Restores a range of a file on the disk, and some adjacent bytes, and keeps them there while `read` runs. Returns
   * `undefined` if the bucket does not have them. Throws BucketError if it is unreachable, and DISK_FULL.
   */
  async whileRestored<T>(
    name: string,
    range: Range,
    read: () => Promise<T>,
  ): Promise<T | undefined> {
    if (this.#deps.index.sizeOf(name) === undefined) return undefined;
    if (this.#localBytes > 0 && this.#isShort) await this.evict();
    const pin = { name };
    this.#reads.add(pin);
    try {
      return (await this.#restore(name, range)) ? await read() : undefined;
    } finally {
      this.#reads.delete(pin);
    }
  }

  async #restore(name: string, { start, end }: Range): Promise<boolean> {
    const size = this.#deps.index.sizeOf(name);
    if (size === undefined) return false;
    this.#touch(name);
    const from = start - (start % restoreUnitBytes);
    const to = Math.min(size, Math.ceil(end / restoreUnitBytes) * restoreUnitBytes);
    const key = `${name} ${from} ${to}`;
    const restoring = this.#restoring.get(key) ?? this.#fill(name, [from, to]);
    this.#restoring.set(key, restoring);
    return restoring.finally(() => this.#restoring.delete(key));
  }

  /** Reads a whole file from the bucket, and stores nothing on the disk. Throws BucketError. */
  async *read(name: string): AsyncGenerator<Uint8Array> {
    const size = this.#deps.index.sizeOf(name) ?? 0;
    for (let offset = 0; offset < size; offset += restoreUnitBytes) {
      const bytes = await this.#get(name, [offset, Math.min(size, offset + restoreUnitBytes)]);
      if (bytes === undefined) return;
      yield bytes;
    }
  }

  async #get(name: string, [from, to]: readonly [number, number]): Promise<Uint8Array | undefined> {
    const bytes = await this.#deps.bucket.get(name, from, to);
    if (bytes === undefined || bytes.length === to - from) return bytes;
    // An object that was cut off is damage, and not an outage.
    if ((await this.#deps.bucket.get(name, to - 1, to))?.length === 0) return undefined;
    const reason = `it returned ${bytes.length} of ${to - from} bytes of ${name}`;
    throw new BucketError(this.#deps.bucket.where, reason);
  }

  async #fill(name: string, [from, to]: readonly [number, number]): Promise<boolean> {
    const bytes = await this.#get(name, [from, to]);
    if (bytes === undefined) return false;
    // The file counts as used from now on, so that it is not evicted before the bytes are read.
    this.#touch(name);
    if (this.#evicting?.name === name) await this.#evicting.done;
    const { freeBytes, reserveBytes } = diskSpace(this.#deps.directory);
    // The log and the state keep the other half.
    if (freeBytes - bytes.length < reserveBytes / 2)
      throw new DiskFullError(
        "the disk is full: there is no room for content from the bucket; its operator must add space, or free some: smalti gc",
      );
    if (!(await this.createHole(name))) return false;
    const file = await open(this.#path(name), "r+");
    try {
      await writeFully(file, [bytes], from);
    } finally {
      await file.close();
    }
    this.#localBytes += bytes.length;
    if (this.isFull) this.#deps.onFull();
    return true;
  }

  #touch(name: string): void {
    // Not "least-recent": the eviction scan reads this map, and that must not count as a use.
    this.#lastUsedMs.delete(name);
    this.#lastUsedMs.set(name, performance.now());
  }

  /** Measures the bytes on the disk of files that are also in the bucket. */
  async measure(): Promise<void> {
    this.#localBytes = 0;
    for (const [name, size = 0] of this.#deps.index.entries()) {
      if (this.#deps.signal.aborted) return;
      const stats = await stat(this.#path(name)).catch(() => undefined);
      // A previous process ended between the two calls of truncate in `#evictFile`.
      if (stats !== undefined && stats.size < size && this.#deps.index.sizeOf(name) === size)
        await truncate(this.#path(name), size);
      this.#localBytes += (stats?.blocks ?? 0) * 512;
    }
  }

  /** Measures once no eviction is in progress. */
  remeasure(): Promise<void> {
    this.#eviction = this.#eviction.catch(() => undefined).then(() => this.measure());
    return this.#eviction;
  }

  /**
   * Evicts files until the cache fits its limit. Calls are serialised, since concurrent ones would count the same bytes
   * twice.
   */
  evict(): Promise<void> {
    this.#eviction = this.#eviction.catch(() => undefined).then(() => this.#evictUnused());
    return this.#eviction;
  }

  /** Evicts this many bytes for new content, as far as no read relies on them. */
  release(bytes: number): Promise<void> {
    this.#eviction = this.#eviction
      .catch(() => undefined)
      .then(() => {
        this.#ceilingBytes = Math.max(0, this.#localBytes - bytes);
        return this.#evictUnused();
      })
      .finally(() => {
        this.#ceilingBytes = Number.POSITIVE_INFINITY;
      });
    return this.#eviction;
  }

  /** Replaces files that were not used recently by holes, until the others fit the cache. */
  async #evictUnused(): Promise<void> {
    for (const [name, size] of this.#deps.index.entriesWrapping(this.#clockHand)) {
      if (!this.isFull || this.#deps.signal.aborted) return;
      this.#clockHand = name;
      if (size !== undefined && !this.#isInUse(name)) await this.#evictFile(name, size);
    }
    // All remaining files are in use, or were removed in the meantime.
    await this.measure();
  }

  #isInUse(name: string): boolean {
    for (const read of this.#reads) if (read.name === name) return true;
    const usedMs = this.#lastUsedMs.get(name) ?? Number.NEGATIVE_INFINITY;
    return performance.now() < usedMs + pinnedMs && !this.#isShort;
  }

  async #evictFile(name: string, size: number): Promise<void> {
    const stats = await stat(this.#path(name)).catch(() => undefined);
    // A file with a second hard link is the base of a recipe (delta) that has not been expanded yet.
    if (stats === undefined || stats.blocks === 0 || stats.nlink > 1) return;
    const verdict = await this.#compare(name, size, stats);
    // Bytes may be evicted only once the index entry that places them in the bucket is durable.
    await this.#deps.index.flushed();
    // In the meantime the file may have been used, or replaced by one that is not in the bucket.
    const { index, isPinned } = this.#deps;
    if (index.sizeOf(name) !== size || this.#isInUse(name) || isPinned(name)) return;
    if (verdict === "upload") this.#deps.onMismatch(name);
    if (verdict !== "evict") return;
    this.#confirmed.add(name);
    this.evictions++;
    const path = this.#path(name);
    const done = truncate(path, 0).then(() => truncate(path, size));
    this.#evicting = { name, done: done.catch(() => undefined) };
    await done.finally(() => {
      this.#evicting = undefined;
    });
    this.#localBytes = Math.max(0, this.#localBytes - stats.blocks * 512);
  }

  /**
   * Decides what to do with a local file, since an index from a backup may be wrong about the bucket. An object is given
   * up only for an intact local file: a missing one may come back.
   */
  async #compare(name: string, size: number, local: Stats): Promise<"evict" | "upload" | "keep"> {
    const own = Buffer.alloc(Math.min(size, comparedBytes));
    const start = size - own.length;
    const remote = await this.#deps.bucket.get(name, start, size);
    const file = await open(this.#path(name), "r");
    await file.read(own, 0, own.length, start).finally(() => file.close());
    const hasSameSize = local.size <= size && remote?.length === own.length;
    const hasHoles = local.blocks * 512 < local.size;
    if (hasSameSize && (hasHoles || Buffer.compare(own, remote) === 0)) return "evict";
    if (await this.#deps.isIntact(name, local.size)) return "upload";
    return hasSameSize ? "evict" : "keep";
  }
}

/** Extends a file to `size` bytes by a hole, and creates it if it is missing. Returns its size, which may be larger. */
export async function extendFile(path: string, size: number): Promise<number> {
  const created = await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  if (created !== undefined) await syncDirectory(dirname(created));
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  try {
    const before = (await file.stat()).size;
    if (before < size) await file.truncate(size);
    return Math.max(before, size);
  } finally {
    await file.close();
  }
}
