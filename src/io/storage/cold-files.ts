import { open, stat } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { syncDirectory } from "../files/index.ts";
import { type BlobsReport, BucketError, type StateStore } from "../ports/index.ts";
import { isColdName, packName, packNumber } from "./blob-places.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdCache, extendFile } from "./cold-cache.ts";
import { ColdIndex } from "./cold-index.ts";

/** Uploads at a time. */
const atOnce = 4;
/** Pause between two rounds, milliseconds. It doubles up to `longest` while the bucket fails. */
const restMs = { first: 500, longest: 60_000 };
/** Least pause if the cache is full and all its files are in use, milliseconds. */
const fullRestMs = 5000;

/** The immutable files of a blob store. */
export interface FinishedFiles {
  names(): AsyncIterable<string>;
  /** Reads a whole file. Returns false if it is damaged. */
  isSound(name: string): Promise<boolean>;
  /** Whether the disk alone has all of a file, undamaged. */
  isHere(name: string, size: number): Promise<boolean>;
  /** Whether every blob in a file can be read. The store forgets the others. */
  hasAllBlobs(name: string, size: number): Promise<boolean>;
}

/** Copies the finished files of a directory to a bucket, removes them there, and takes them back. */
export class ColdFiles {
  readonly #directory: string;
  readonly #index: ColdIndex;
  readonly #bucket: ClaimedBucket;
  readonly cache: ColdCache;
  readonly #onTrouble: (why: string) => void;
  readonly #stop = new AbortController();
  /**
   * Files that did not come back whole. They are reported until the host is stopped for the repair. Bound: at most one
   * per file that this host has in the bucket; kept until the host stops.
   */
  readonly #lost = new Set<string>();
  #running: Promise<void> = Promise.resolve();
  #wake: () => void = () => undefined;
  /** Whether there may be files to move. */
  #isMore = true;
  #isBusy = true;
  /** Files that still have to be moved. */
  #waiting = 0;
  #trouble: string | undefined;
  /** Why the bucket refused to remove a file. Some keys may write, but not remove. */
  #refused: string | undefined;
  /** The removal of files continues after this one. */
  #removedTo: string | undefined;

  constructor(
    directory: string,
    by: {
      readonly index: StateStore;
      readonly bucket: ClaimedBucket;
      readonly cacheBytes: number;
      readonly onTrouble?: (why: string) => void;
    },
  ) {
    this.#directory = directory;
    this.#index = new ColdIndex(by.index);
    this.#bucket = by.bucket;
    this.cache = new ColdCache({
      ...{ directory, index: this.#index, bucket: by.bucket, cacheBytes: by.cacheBytes },
      ...{ signal: this.#stop.signal, onFull: () => this.#wake() },
    });
    this.#onTrouble = by.onTrouble ?? (() => undefined);
  }

  /**
   * Restores what the index knew about the bucket, after the index was lost. Brings back all packs, from which the
   * index of small blobs is rebuilt. Large files that the disk lost too become holes. Throws BucketError.
   */
  async recover(): Promise<void> {
    let packs = 0;
    for await (const { name, bytes } of this.#bucket.list()) {
      if (!isColdName(name)) continue;
      const isPack = name.startsWith("packs/");
      if (isPack) packs = Math.max(packs, 1 + packNumber(name));
      // A longer file was written to after it was copied.
      if ((await extendFile(this.#path(name), bytes)) > bytes) continue;
      this.#index.set(name, bytes);
      if (isPack && !(await this.cache.bringAll(name, bytes)))
        throw new BucketError(this.#bucket.where, `${name} could not be restored completely`);
    }
    // Packs without a blob in use were removed from the bucket, but their numbers stay in use.
    for (let i = 0; i < packs; i++) await extendFile(this.#path(packName(i)), 0);
    await syncDirectory(this.#path("packs"));
    if (packs === 0) return;
    // The next blob may be written to the last pack, which will then be copied again.
    const last = packName(packs - 1);
    await syncFile(this.#path(last));
    this.#index.set(last, undefined);
  }

  start(files: FinishedFiles): void {
    this.#running = this.#run(files);
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#wake();
    this.#bucket.close();
    await this.#running;
  }

  /** Where the content should be: in the bucket, or on the disk alone. */
  get target(): BlobsReport["in"] {
    return this.#index.target;
  }

  set target(target: BlobsReport["in"]) {
    this.#index.target = target;
    this.added();
  }

  report(): BlobsReport {
    let [files, bytes] = [0, 0];
    for (const [, size] of this.#index.entries()) {
      files += size === undefined ? 0 : 1;
      bytes += size ?? 0;
    }
    const { target, where } = { target: this.target, where: this.#bucket.where };
    const isSettled = !this.#isMore && !this.#isBusy;
    const moving = { waiting: this.#waiting, isSettled, trouble: this.#trouble ?? this.#refused };
    return { in: target, where, files, bytes, hereBytes: this.cache.localBytes, ...moving };
  }

  #path(name: string): string {
    return join(this.#directory, name);
  }

  // ── calls of the blob store ──

  /** Reports that a file was finished, or that there is something else to do. */
  added(): void {
    this.#isMore = true;
    this.#wake();
  }

  /** Reports that a file was removed. It is deleted from the bucket as soon as that is reachable. */
  forget(name: string): void {
    if (this.#index.sizeOf(name) === undefined) return;
    this.#index.set(name, "remove");
    this.added();
  }

  /**
   * Reports that a file could not be read. Its object may be the damaged copy, so the next upload replaces it. It may also
   * be the last sound one, so it is not deleted.
   */
  distrust(name: string): void {
    if (this.#index.sizeOf(name) !== undefined) this.#index.set(name, undefined);
  }

  // ── moving files ──

  async #run(files: FinishedFiles): Promise<void> {
    await this.cache.measure();
    for (let waitMs: number = restMs.first; !this.#stop.signal.aborted; ) {
      this.#isBusy = true;
      try {
        if (this.target === "disk") await this.#moveBack(files);
        else await this.#moveOut(files);
        [this.#isBusy, this.#trouble, waitMs] = [false, undefined, restMs.first];
      } catch (error) {
        const why = error instanceof Error ? error.message : String(error);
        if (this.#trouble === undefined) this.#onTrouble(why);
        this.#trouble = why;
        waitMs = Math.min(2 * waitMs, restMs.longest);
      }
      await this.#rest(waitMs * (0.5 + Math.random()), this.#trouble === undefined);
    }
  }

  /** Pauses. If all is well, it waits until there is something to do. */
  async #rest(ms: number, isIdle: boolean): Promise<void> {
    if (this.#stop.signal.aborted) return;
    const woken = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    if (isIdle && !this.#isMore && !this.cache.isFull) {
      const again = this.#refused && setTimeout(this.#wake, restMs.longest).unref();
      return woken.finally(() => clearTimeout(again));
    }
    const pause = sleep(this.#isMore ? ms : Math.max(ms, fullRestMs), undefined, {
      ref: false,
      signal: this.#stop.signal,
    });
    await pause.catch(() => undefined);
  }

  async #moveOut(files: FinishedFiles): Promise<void> {
    // First of all: a bucket at its quota takes nothing new before.
    await this.#removeAll();
    // Earlier releases did not claim it. And no bytes leave the disk while this may be the wrong bucket.
    if (!this.#index.isEmpty) await this.#bucket.claim();
    if (this.#isMore) {
      this.#isMore = false;
      try {
        await this.#copyAll(files);
      } catch (error) {
        this.#isMore = true;
        throw error;
      }
    }
    await this.cache.giveRoom();
  }

  /**
   * Deletes removed files from the bucket, until it refuses one. A refusal keeps nothing else waiting: the next round
   * continues after that file.
   */
  async #removeAll(): Promise<void> {
    const before = this.#refused;
    this.#refused = undefined;
    try {
      for (const [name, size] of this.#index.round(this.#removedTo)) {
        if (this.#stop.signal.aborted) return;
        if (size !== undefined) continue;
        this.#removedTo = name;
        await this.#remove(name);
      }
    } catch (error) {
      const why = error instanceof Error ? error.message : String(error);
      this.#refused = `removed files are still in the bucket: ${why}`;
      if (before === undefined) this.#onTrouble(this.#refused);
    }
  }

  async #copyAll(files: FinishedFiles): Promise<void> {
    this.#waiting = 0;
    for await (const name of files.names())
      if (this.#index.sizeOf(name) === undefined) this.#waiting++;
    const names = files.names()[Symbol.asyncIterator]();
    let failure: unknown;
    const failed = (error: unknown): void => {
      failure ??= error;
    };
    const next = async (): Promise<void> => {
      for (let one = await names.next(); !one.done; one = await names.next()) {
        if (this.#stop.signal.aborted) return;
        if (this.#index.sizeOf(one.value) !== undefined) continue;
        // A recipe may find no room until other files have made some.
        const isSound = await files.isSound(one.value).catch(failed);
        if (isSound === true) await this.#copy(one.value);
        this.#waiting = Math.max(0, this.#waiting - 1);
        await this.cache.giveRoom();
      }
    };
    const all = await Promise.allSettled(Array.from({ length: atOnce }, next));
    for (const one of all) if (one.status === "rejected") throw one.reason;
    if (failure !== undefined) throw failure;
  }

  async #copy(name: string): Promise<void> {
    const found = await stat(this.#path(name)).catch(() => undefined);
    if (found === undefined) return;
    await this.#bucket.put(name, { path: this.#path(name), bytes: found.size });
    this.#index.set(name, found.size);
    this.cache.count(found.size);
    // The file may have been removed during the upload.
    const isThere = (await stat(this.#path(name)).catch(() => undefined))?.size === found.size;
    if (!isThere) this.forget(name);
  }

  async #remove(name: string): Promise<void> {
    // After a crash, the index must not say that the bucket has the file.
    await this.#index.flushed();
    await this.#bucket.remove(name);
    if (this.#index.sizeOf(name) === undefined) this.#index.set(name, undefined);
  }

  async #moveBack(files: FinishedFiles): Promise<void> {
    const names = [...this.#index.entries()].filter(([, size]) => size !== undefined);
    this.#waiting = names.length;
    for (const [name, size = 0] of names) {
      if (this.target !== "disk" || this.#stop.signal.aborted) return;
      await this.#takeBack(files, name, size);
      this.#waiting--;
    }
    this.#isMore = false;
    await this.#removeAll();
    const [first, ...more] = this.#lost;
    if (first === undefined) {
      await this.cache.measure();
      return this.#bucket.release();
    }
    const others = more.length === 0 ? "" : `, and so are ${more.length} more`;
    const why = `${first} is missing or damaged there${others}; stop the host, and fetch it from others: smalti fsck --repair`;
    throw new BucketError(this.#bucket.where, why);
  }

  /** A file leaves the bucket only once it is sound on the disk. If it is so already, the object cannot be better. */
  async #takeBack(files: FinishedFiles, name: string, size: number): Promise<void> {
    if (!(await files.isHere(name, size))) {
      await this.cache.bringAll(name, size);
      if (this.#stop.signal.aborted) return;
      const isWhole = await files.hasAllBlobs(name, size);
      if (this.#index.isLeaving(name)) return;
      if (!isWhole) {
        this.#lost.add(name);
        return this.distrust(name);
      }
    }
    await syncFile(this.#path(name));
    this.forget(name);
  }
}

async function syncFile(path: string): Promise<void> {
  const file = await open(path, "r+");
  try {
    await file.sync();
  } finally {
    await file.close();
  }
}
