import { constants } from "node:fs";
import { open, stat, truncate } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { syncDirectory, writeWhole } from "../files/index.ts";
import { type BlobsReport, BucketError, type StateStore } from "../ports/index.ts";
import { isColdName, packName, packNumber } from "./blob-places.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdIndex } from "./cold-index.ts";

/** Unit in which bytes are restored. The next read is likely to need adjacent ones. */
const broughtAtOnce = 1024 * 1024;
/** Time for which a file stays on the disk after its last use, milliseconds. */
const usedMs = 30_000;
/** Files whose last use is remembered. */
const usedMax = 4096;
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

/**
 * Copies the finished files of a directory to a bucket. To free disk space, it replaces local files by holes of the
 * same size. A reader of a hole finds wrong checksums, calls {@link ColdFiles.bring}, and reads again. So nothing has
 * to record which bytes are on the disk.
 */
export class ColdFiles {
  readonly #directory: string;
  readonly #index: ColdIndex;
  readonly #bucket: ClaimedBucket;
  readonly #cacheBytes: number;
  readonly #onTrouble: (why: string) => void;
  readonly #stop = new AbortController();
  /** File → its last use, milliseconds of the monotonic clock. */
  readonly #used = new Map<string, number>();
  /** Ranges that are being restored. */
  readonly #bringing = new Map<string, Promise<boolean>>();
  /** Files that did not come back whole. They are reported until the host is stopped for the repair. */
  readonly #lost = new Set<string>();
  #running: Promise<void> = Promise.resolve();
  #givingRoom: Promise<void> = Promise.resolve();
  #wake: () => void = () => undefined;
  /** Whether there may be files to move. */
  #isMore = true;
  #isBusy = true;
  /** Bytes on the disk of files that are also in the bucket. */
  #localBytes = 0;
  /** Files that still have to be moved. */
  #waiting = 0;
  #trouble: string | undefined;
  /** Why the bucket refused to remove a file. Some keys may write, but not remove. */
  #refused: string | undefined;
  /** The removal of files continues after this one. */
  #removedTo: string | undefined;
  /** The search for files to free continues after this one. */
  #hand: string | undefined;
  /** The file that is being replaced by a hole. */
  #emptying: { readonly name: string; readonly done: Promise<void> } | undefined;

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
    this.#cacheBytes = by.cacheBytes;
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
      if (isPack && !(await this.#bringAll(name, bytes)))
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

  /**
   * Restores a whole file. Returns false if the bucket does not have it, it was removed, or the store is closing. Throws
   * BucketError.
   */
  async #bringAll(name: string, size: number): Promise<boolean> {
    for (let at = 0; at < size; at += broughtAtOnce) {
      if (this.#stop.signal.aborted) return false;
      const end = Math.min(size, at + broughtAtOnce);
      if (!(await this.bring(name, { start: at, end }))) return false;
    }
    return true;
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
    return { in: target, where, files, bytes, hereBytes: this.#localBytes, ...moving };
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

  /** Creates a missing file as a hole, if the bucket has its content. Returns whether it does. */
  async dig(name: string): Promise<boolean> {
    const size = this.#index.sizeOf(name);
    if (size !== undefined) await extendFile(this.#path(name), size);
    return size !== undefined;
  }

  /**
   * Restores bytes `start` to `end` of a file on the disk, and some adjacent ones. Returns false if the bucket does not
   * have the file. Throws BucketError if it is unreachable.
   */
  async bring(
    name: string,
    { start, end }: { readonly start: number; readonly end: number },
  ): Promise<boolean> {
    const size = this.#index.sizeOf(name);
    if (size === undefined) return false;
    this.#use(name);
    const from = start - (start % broughtAtOnce);
    const to = Math.min(size, Math.ceil(end / broughtAtOnce) * broughtAtOnce);
    const what = `${name} ${from} ${to}`;
    const bringing = this.#bringing.get(what) ?? this.#fill(name, [from, to]);
    this.#bringing.set(what, bringing);
    return bringing.finally(() => this.#bringing.delete(what));
  }

  /** Reads a whole file from the bucket, and stores nothing on the disk. Throws BucketError. */
  async *read(name: string): AsyncGenerator<Uint8Array> {
    const size = this.#index.sizeOf(name) ?? 0;
    for (let at = 0; at < size; at += broughtAtOnce) {
      const bytes = await this.#get(name, [at, Math.min(size, at + broughtAtOnce)]);
      if (bytes === undefined) return;
      yield bytes;
    }
  }

  async #get(name: string, [from, to]: readonly [number, number]): Promise<Uint8Array | undefined> {
    const bytes = await this.#bucket.get(name, from, to);
    if (bytes === undefined || bytes.length === to - from) return bytes;
    const why = `it returned ${bytes.length} of ${to - from} bytes of ${name}`;
    throw new BucketError(this.#bucket.where, why);
  }

  async #fill(name: string, [from, to]: readonly [number, number]): Promise<boolean> {
    const bytes = await this.#get(name, [from, to]);
    if (bytes === undefined) return false;
    // From now on, the file counts as used, so that its space is not freed before the bytes are read.
    this.#use(name);
    if (this.#emptying?.name === name) await this.#emptying.done;
    if (!(await this.dig(name))) return false;
    const file = await open(this.#path(name), "r+");
    try {
      await writeWhole(file, [bytes], from);
    } finally {
      await file.close();
    }
    this.#localBytes += bytes.length;
    if (this.#localBytes > this.#cacheBytes) this.#wake();
    return true;
  }

  #use(name: string): void {
    this.#used.delete(name);
    this.#used.set(name, performance.now());
    for (const oldest of this.#used.keys())
      if (this.#used.size > usedMax) this.#used.delete(oldest);
  }

  // ── moving files ──

  async #run(files: FinishedFiles): Promise<void> {
    await this.#measure();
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
    const isFull = this.#localBytes > this.#cacheBytes;
    if (isIdle && !this.#isMore && !isFull) {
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
    await this.#giveRoom();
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
        await this.#giveRoom();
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
    this.#localBytes += found.size;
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
      this.#localBytes = 0;
      return this.#bucket.release();
    }
    const others = more.length === 0 ? "" : `, and so are ${more.length} more`;
    const why = `${first} is missing or damaged there${others}; stop the host, and fetch it from others: smalti fsck --repair`;
    throw new BucketError(this.#bucket.where, why);
  }

  /** A file leaves the bucket only once it is sound on the disk. If it is so already, the object cannot be better. */
  async #takeBack(files: FinishedFiles, name: string, size: number): Promise<void> {
    if (!(await files.isHere(name, size))) {
      await this.#bringAll(name, size);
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

  /** Measures the bytes on the disk of files that are also in the bucket. */
  async #measure(): Promise<void> {
    this.#localBytes = 0;
    for (const [name, size = 0] of this.#index.entries()) {
      if (this.#stop.signal.aborted) return;
      const found = await stat(this.#path(name)).catch(() => undefined);
      // A previous process ended between the two calls of truncate in `#hollow`.
      if (found !== undefined && found.size < size) await truncate(this.#path(name), size);
      this.#localBytes += (found?.blocks ?? 0) * 512;
    }
  }

  /** Frees disk space. Calls run one after another, since two at a time would count the same bytes twice. */
  #giveRoom(): Promise<void> {
    this.#givingRoom = this.#givingRoom.catch(() => undefined).then(() => this.#hollowUnused());
    return this.#givingRoom;
  }

  /** Replaces files that were not used lately by holes, until the others fit the cache. */
  async #hollowUnused(): Promise<void> {
    for (const [name, size] of this.#index.round(this.#hand)) {
      if (this.#localBytes <= this.#cacheBytes || this.#stop.signal.aborted) return;
      this.#hand = name;
      if (size !== undefined && !this.#isInUse(name)) await this.#hollow(name, size);
    }
    // All other files are in use, or were removed meanwhile.
    await this.#measure();
  }

  #isInUse(name: string): boolean {
    return performance.now() < (this.#used.get(name) ?? Number.NEGATIVE_INFINITY) + usedMs;
  }

  async #hollow(name: string, size: number): Promise<void> {
    const found = await stat(this.#path(name)).catch(() => undefined);
    // A file with a second name is the base of a recipe that is not written out yet.
    if (found === undefined || found.blocks === 0 || found.nlink > 1) return;
    // Bytes may leave the disk only once the entry that says where they are is durable.
    await this.#index.flushed();
    // Meanwhile, the file may have been used, or replaced by one that is not in the bucket.
    if (this.#index.sizeOf(name) !== size || this.#isInUse(name)) return;
    const path = this.#path(name);
    const done = truncate(path, 0).then(() => truncate(path, size));
    this.#emptying = { name, done: done.catch(() => undefined) };
    await done.finally(() => {
      this.#emptying = undefined;
    });
    this.#localBytes = Math.max(0, this.#localBytes - found.blocks * 512);
  }
}

/** Extends a file to `size` bytes by a hole, and creates it if it is missing. Returns its size, which may be larger. */
async function extendFile(path: string, size: number): Promise<number> {
  const file = await open(path, constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW, 0o600);
  try {
    const before = (await file.stat()).size;
    if (before < size) await file.truncate(size);
    return Math.max(before, size);
  } finally {
    await file.close();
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
