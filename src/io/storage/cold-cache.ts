import { constants, type Stats } from "node:fs";
import { mkdir, open, stat, truncate } from "node:fs/promises";
import { dirname } from "node:path";
import { BoundedMap, BoundedSet } from "../../core/base/index.ts";
import { diskSpace, ignoreAbsent, syncDirectory, writeFully } from "../files/index.ts";
import { DiskFullError } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import { type BucketReads, rangeBytes } from "./bucket-reads.ts";
import type { ColdIndex } from "./cold-index.ts";
import { localPath } from "./large-directory.ts";
import { compareWithObject, keepingLocalBytes, Mismatches } from "./object-comparison.ts";
import { ReadAhead } from "./read-ahead.ts";

/** Unit in which bytes are restored. The next read is likely to need adjacent ones. */
export const restoreUnitBytes: number = 1024 * 1024;
/** Time for which a file stays on the disk after its last use, milliseconds. */
const pinnedMs = 30_000;
/** Files whose last use is remembered. */
const trackedFilesMax = 4096;
/** Most bytes in flight before reading ahead pauses, for all files together. */
const readAheadBytesMax = 64 * 1024 * 1024;

type Range = Readonly<Record<"start" | "end", number>>;

interface Part {
  readonly bytes: Uint8Array;
  readonly offset: number;
}

interface ColdCacheDeps {
  readonly directory: string;
  readonly index: ColdIndex;
  readonly reads: BucketReads;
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
  /** Whether the bucket has one. Throws BucketError. */
  readonly isObjectIntact: (name: string, size: number) => Promise<boolean>;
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
  /** Units that are being restored. Bound: those that reads are waiting for, and `readAheadBytesMax`. */
  readonly #restoring = new Map<string, Promise<boolean>>();
  /** Objects that this process has seen in the bucket. */
  readonly #confirmed = new BoundedSet<string>(trackedFilesMax, "oldest");
  /** Files that this process has evicted. Whatever they hold now came from their objects. */
  readonly #evicted = new BoundedSet<string>(trackedFilesMax, "oldest");
  /** Reads that rely on restored bytes. Bound: the reads in progress. */
  readonly #reads = new Set<{ readonly name: string }>();
  readonly mismatches: Mismatches = new Mismatches(
    (name) => this.isUploaded(name) || this.#deps.index.isDetached(name),
  );
  /** Each write to a file, and each eviction, waits for the one before. Bound: the files that are being changed. */
  readonly #changes = new Map<string, Promise<unknown>>();
  /** Bound: the running calls of {@link unlessChanged}. */
  readonly #watches = new Set<{ readonly name: string; isChanged: boolean }>();
  #eviction: Promise<void> = Promise.resolve();
  /** Bytes on the disk of files that are also in the bucket. */
  #localBytes = 0;
  /** A lower limit while the cache makes room for a write. */
  #ceilingBytes = Number.POSITIVE_INFINITY;
  /** The hand of the clock algorithm: the search for files to evict continues after this file. */
  #clockHand: string | undefined;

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

  uploadedSize(name: string): number | undefined {
    return this.#deps.index.sizeOf(name);
  }

  isUploaded(name: string): boolean {
    return this.#deps.index.sizeOf(name) !== undefined;
  }

  /** Whether a file is evicted, and the bucket lacks it: an index from a backup lists deleted objects. Throws BucketError. */
  async isLost(name: string): Promise<boolean> {
    const size = this.#deps.index.sizeOf(name);
    if (!size || this.#confirmed.has(name) || (await this.#isWhole(name))) return false;
    if ((await this.#deps.reads.get(name, size - 1, size)) === undefined) return true;
    this.#confirmed.add(name);
    return false;
  }

  /** Counts the local bytes of a file that was just uploaded. */
  onUploaded(name: string, bytes: number): void {
    this.#evicted.delete(name);
    this.#localBytes += bytes;
  }

  /** Stops counting a whole file that is to be uploaded again. */
  onDetached(bytes: number): void {
    this.#localBytes = Math.max(0, this.#localBytes - bytes);
  }

  #path(name: string): string {
    return localPath(this.#deps.directory, name);
  }

  /**
   * Restores a whole file, or its holes. Returns false if the bucket does not have it, it was removed, or the store is closing. Throws
   * BucketError.
   */
  async restoreAll(name: string, size: number, what: "holes" | "all"): Promise<boolean> {
    let offset = 0;
    const failed = what === "all" ? { start: 0, end: size } : undefined;
    for await (const bytes of this.#deps.reads.stream(name, size)) {
      if (this.#deps.signal.aborted || !(await this.#write(name, { bytes, offset }, failed)))
        return false;
      offset += bytes.length;
    }
    return offset === size;
  }

  /** Returns the read-ahead for one sequential read of a file, up to `end`. */
  readAhead(name: string, end: number): ReadAhead {
    return new ReadAhead(end, (from, to) => {
      const inFlightBytes = this.#restoring.size * restoreUnitBytes;
      if (inFlightBytes >= readAheadBytesMax || this.#deps.reads.isFailing(name)) return false;
      const { freeBytes, reserveBytes } = diskSpace(this.#deps.directory);
      if (freeBytes < 2 * reserveBytes + inFlightBytes + rangeBytes) return false;
      // The read that needs these bytes reports a failure.
      this.#pinned(name, () => this.#restore(name, { start: from, end: to })).catch(
        () => undefined,
      );
      return true;
    });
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
    const result = await this.#pinned(name, () => this.#readRestored(name, range, read));
    // The file may have moved to the disk meanwhile.
    return result ?? (this.isUploaded(name) ? undefined : read());
  }

  async #readRestored<T>(
    name: string,
    range: Range,
    read: () => Promise<T>,
  ): Promise<T | undefined> {
    // The rest of a whole file may be its only good copy, so only the damaged range is replaced.
    const isWhole = !this.#evicted.has(name) && (await this.#isWhole(name));
    if (isWhole) return (await this.#fill(name, range, range)) ? read() : undefined;
    const wasInFlight = this.#unitsOf(name, range).some((unit) => this.#restoring.has(unit));
    if (!(await this.#restore(name, range, range))) return undefined;
    const result = await read();
    // An eviction may have taken bytes that were requested for another read.
    if (result || !wasInFlight) return result;
    return (await this.#restore(name, range, range)) ? read() : undefined;
  }

  async #isWhole(name: string): Promise<boolean> {
    const stats = await stat(this.#path(name)).catch(ignoreAbsent);
    return stats !== undefined && stats.blocks * 512 >= (this.#deps.index.sizeOf(name) ?? 0);
  }

  async #pinned<T>(name: string, work: () => Promise<T>): Promise<T> {
    const pin = { name };
    this.#reads.add(pin);
    return work().finally(() => this.#reads.delete(pin));
  }

  #unitsOf(name: string, { start, end }: Range): readonly string[] {
    const first = Math.floor(start / restoreUnitBytes);
    const length = Math.ceil(end / restoreUnitBytes) - first;
    return Array.from({ length }, (_, i) => `${name} ${first + i}`);
  }

  /** Requests the units of a range, unless all are in flight. */
  async #restore(name: string, { start, end }: Range, failed?: Range): Promise<boolean> {
    const size = this.#deps.index.sizeOf(name);
    if (size === undefined) return false;
    this.#touch(name);
    const units = this.#unitsOf(name, { start, end });
    const inFlight = units.flatMap((unit) => this.#restoring.get(unit) ?? []);
    if (inFlight.length === units.length) return (await Promise.all(inFlight)).every(Boolean);
    const from = start - (start % restoreUnitBytes);
    const to = Math.min(size, Math.ceil(end / restoreUnitBytes) * restoreUnitBytes);
    const restoring = this.#fill(name, { start: from, end: to }, failed).finally(() => {
      for (const unit of units)
        if (this.#restoring.get(unit) === restoring) this.#restoring.delete(unit);
    });
    for (const unit of units) this.#restoring.set(unit, restoring);
    return restoring;
  }

  /** Reads a whole file from the bucket, and stores nothing on the disk. Throws BucketError. */
  read(name: string): AsyncGenerator<Uint8Array> {
    return this.#deps.reads.stream(name, this.#deps.index.sizeOf(name) ?? 0);
  }

  async #fill(name: string, { start, end }: Range, failed: Range | undefined): Promise<boolean> {
    const bytes = start < end ? await this.#deps.reads.get(name, start, end) : undefined;
    return bytes !== undefined && this.#write(name, { bytes, offset: start }, failed);
  }

  /** Fills the holes in a part of a file, and replaces the range that has `failed` its check. */
  async #write(name: string, part: Part, failed: Range | undefined): Promise<boolean> {
    // The file counts as used from now on, so that it is not evicted before the bytes are read.
    this.#touch(name);
    return this.#change(name, () => this.#writeNow(name, part, failed));
  }

  /** The gate for changing the bytes of a file. `work` must check that the file is still in the bucket. */
  #change<T>(name: string, work: () => Promise<T>): Promise<T> {
    for (const watch of this.#watches) watch.isChanged ||= watch.name === name;
    const result = this.idle(name).then(work);
    const ended: Promise<unknown> = result
      .catch(() => undefined)
      .then(() => this.#changes.get(name) === ended && this.#changes.delete(name));
    this.#changes.set(name, ended);
    return result;
  }

  /** Resolves once the changes of a file have ended. After it has left the index, none follows. */
  async idle(name: string): Promise<void> {
    await this.#changes.get(name);
  }

  /** Runs `check` on a local file, and `act` with its result, unless the file has changed meanwhile. Returns whether it did. */
  async unlessChanged<T>(
    name: string,
    check: () => Promise<T>,
    act: (result: T) => void,
  ): Promise<boolean> {
    const watch = { name, isChanged: false };
    this.#watches.add(watch);
    const result = await this.idle(name)
      .then(check)
      .finally(() => this.#watches.delete(watch));
    const isValid = !watch.isChanged && !this.#changes.has(name);
    if (isValid) act(result);
    return isValid;
  }

  async #writeNow(name: string, part: Part, failed: Range | undefined): Promise<boolean> {
    const { bytes, offset } = part;
    const { freeBytes, reserveBytes } = diskSpace(this.#deps.directory);
    // The log and the state keep the other half.
    if (freeBytes - bytes.length < reserveBytes / 2)
      throw new DiskFullError(
        "the disk is full: there is no room for content from the bucket; its operator must add space, or free some: smalti gc",
      );
    if (!(await this.createHole(name))) return false;
    const file = await open(this.#path(name), "r+");
    try {
      await writeFully(file, [await keepingLocalBytes(file, part, failed)], offset);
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
    for (const [name, size] of this.#deps.index.entries()) {
      if (this.#deps.signal.aborted) return;
      if (size === undefined) continue;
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
    if (this.isFull) this.mismatches.forgetRemoved();
    for (const [name, size] of this.#deps.index.entriesWrapping(this.#clockHand)) {
      if (!this.isFull || this.#deps.signal.aborted) return;
      this.#clockHand = name;
      const isEvictable = size !== undefined && !this.#deps.reads.isFailing(name);
      if (isEvictable && !this.#isInUse(name)) await this.#evictFile(name, size);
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
    if (this.#deps.isPinned(name) || this.mismatches.isPaused(name)) return;
    const verdict = await this.#compare(name, size, stats);
    // Bytes may be evicted only once the index entry that places them in the bucket is durable.
    await this.#deps.index.flushed();
    // In the meantime the file may have been used, or replaced by one that is not in the bucket.
    const { index, isPinned } = this.#deps;
    if (index.sizeOf(name) !== size || this.#isInUse(name) || isPinned(name)) return;
    this.mismatches.record(name, verdict === "evict");
    if (verdict === "upload") this.#deps.onMismatch(name);
    if (verdict !== "evict") return;
    this.#confirmed.add(name);
    this.#evicted.add(name);
    await this.#change(name, async () => {
      if (index.sizeOf(name) !== size) return;
      await truncate(this.#path(name), 0);
      await truncate(this.#path(name), size);
    });
    this.#localBytes = Math.max(0, this.#localBytes - stats.blocks * 512);
  }

  /**
   * Decides what to do with a local file, since an index from a backup may be wrong about the bucket. An object is given
   * up only for an intact local file: a missing one may come back.
   */
  async #compare(name: string, size: number, local: Stats): Promise<"evict" | "upload" | "keep"> {
    const { reads } = this.#deps;
    const file = { path: this.#path(name), stats: local, isRestored: this.#evicted.has(name) };
    const found = await compareWithObject(reads, { name, size }, file);
    if (found === "same") return "evict";
    if (await this.#deps.isIntact(name, local.size)) return "upload";
    const isCacheDamaged =
      found === "other content" && (await this.#deps.isObjectIntact(name, size));
    return isCacheDamaged ? "evict" : "keep";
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
