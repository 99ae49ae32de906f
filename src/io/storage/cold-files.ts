import { stat } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, bytesText, messageOf } from "../../core/base/index.ts";
import { diskSpace, unlessAbsent } from "../files/index.ts";
import { type BlobsReport, BucketError, DiskFullError, type StateStore } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdCache } from "./cold-cache.ts";
import { ColdIndex } from "./cold-index.ts";
import { recoverFromBucket, syncFile } from "./cold-recovery.ts";
import { localPath } from "./large-directory.ts";
import { type Adopt, isPackName, salvagePacks } from "./pack-salvage.ts";
import { RemovedPacks } from "./removed-packs.ts";

/** Most concurrent uploads. */
const uploadConcurrency = 4;
/** Delay between two passes, milliseconds. While the bucket fails, exponential backoff doubles it up to `maxMs`. */
const passDelay = { firstMs: 500, maxMs: 60_000 };
/** Minimum delay if the cache is full and all its files are in use, milliseconds. */
const fullCacheDelayMs = 5000;
/** Most new large files that are remembered for the next pass. With more, it looks at all files. */
const newFilesMax = 65_536;

/** The immutable files of a blob store. */
export interface ImmutableFiles {
  /** Yields the names of the packs and of these large files; by default of all, which scans the index of blobs. */
  names(large?: Iterable<string>): AsyncIterable<string>;
  /** Reads a whole file. Returns false if it is damaged. */
  isIntact(name: string): Promise<boolean>;
  /** Whether the local disk has a complete and intact copy of a file. */
  isIntactLocally(name: string, size: number): Promise<boolean>;
  /** Whether a blob in a file is a suspect. */
  hasSuspect(name: string): boolean;
  /** Makes suspects of the stored blobs in a file that the local disk does not have intact. */
  findSuspects(name: string, size: number): Promise<void>;
  readonly adopt: Adopt;
  /** Makes all small blobs so far part of immutable packs. */
  seal(): Promise<void>;
}

/**
 * Cold storage: uploads the immutable files of a blob store to a bucket, deletes removed ones there, and migrates them
 * back to the disk on request.
 */
export class ColdFiles {
  readonly #directory: string;
  readonly #index: ColdIndex;
  readonly #bucket: ClaimedBucket;
  readonly #removedPacks: RemovedPacks;
  readonly #volumes: BlobVolumes;
  readonly cache: ColdCache;
  readonly #onError: (reason: string) => void;
  readonly #stop = new AbortController();
  #files: ImmutableFiles | undefined;
  #salvaging: Promise<void> | undefined;
  #running: Promise<void> = Promise.resolve();
  #wake: () => void = () => undefined;
  /** Notifications of work: all, and those that a successful pass has seen at its start. */
  readonly #notifications = { received: 1, served: 0 };
  /** The large files that were stored since the last pass; `undefined` if unknown. Bound: `newFilesMax`. */
  #newFiles: Set<string> | undefined;
  /** Files that were repaired during a migration to the disk. Bound: the suspects. */
  readonly #replaced = new Set<string>();
  /** Whether there may be files to delete. */
  #hasDeletions = true;
  #isBusy = true;
  readonly #wasInUse: boolean;
  /** Files that still have to be moved. */
  #remaining = 0;
  #lastError: string | undefined;
  /** Why the bucket refused to delete a file. Some credentials may write but not delete. */
  #deleteError: string | undefined;
  /** Deletion continues after this file. */
  #deleteCursor: string | undefined;

  constructor(
    directory: string,
    options: {
      readonly index: StateStore;
      readonly bucket: ClaimedBucket;
      readonly volumes: BlobVolumes;
      readonly cacheBytes: number;
      readonly onError?: (reason: string) => void;
    },
  ) {
    this.#directory = directory;
    this.#index = new ColdIndex(options.index);
    this.#removedPacks = new RemovedPacks(this.#index);
    this.#bucket = options.bucket;
    this.#volumes = options.volumes;
    this.cache = new ColdCache({
      directory,
      index: this.#index,
      bucket: options.bucket,
      volumes: options.volumes,
      cacheBytes: options.cacheBytes,
      signal: this.#stop.signal,
      onFull: () => this.#wake(),
      // The object of a suspect may be the damaged copy.
      isPinned: (name) => this.target === "disk" || this.#files?.hasSuspect(name) === true,
      isIntact: async (name, size) => (await this.#files?.isIntactLocally(name, size)) === true,
      onMismatch: (name) => {
        this.#index.set(name, undefined);
        if (isPackName(name)) this.#salvaging = undefined;
        this.notifyStored(name);
      },
    });
    this.#wasInUse = this.isInUse;
    this.#onError = options.onError ?? (() => undefined);
  }

  /** Runs {@link recoverFromBucket}. */
  recover(): Promise<number> {
    return recoverFromBucket(this.#directory, { bucket: this.#bucket, index: this.#index });
  }

  start(files: ImmutableFiles): void {
    this.#files = files;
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
    this.#newFiles = undefined;
    if (target === "s3") for (const name of this.#replaced) this.replace(name);
    if (target === "s3") this.#replaced.clear();
    this.notifyWork();
  }

  /** False once all content has left the bucket. */
  get isInUse(): boolean {
    return this.target !== "disk" || this.#bucket.isClaimed || !this.#index.isEmpty;
  }

  report(): BlobsReport {
    const { files, bytes } = this.#index.totals;
    const { target, where } = { target: this.target, where: this.#bucket.where };
    const isSettled = !this.#hasWork && !this.#isBusy;
    const progress = {
      waiting: this.#remaining,
      isSettled,
      trouble: this.#lastError ?? this.#deleteError,
    };
    return { in: target, where, files, bytes, hereBytes: this.cache.localBytes, ...progress };
  }

  get #hasWork(): boolean {
    return this.#notifications.received > this.#notifications.served;
  }

  #path(name: string): string {
    return localPath(this.#directory, name);
  }

  // ── notifications from the blob store ──

  /** Reports that a large file was stored. */
  notifyStored(name: string): void {
    if ((this.#newFiles?.add(name).size ?? 0) > newFilesMax) this.#newFiles = undefined;
    this.notifyWork();
  }

  /** Reports that a pack became immutable, or that there is other work to do. */
  notifyWork(): void {
    this.#notifications.received++;
    this.#wake();
  }

  /** Reports that a file was removed. It is deleted from the bucket as soon as that is reachable. */
  scheduleDeletion(name: string): void {
    if (this.#index.sizeOf(name) !== undefined) this.#delete(name);
    else if (isPackName(name)) this.#onRemoved(name);
  }

  /** Also deletes an object that the index lacks, because it is suspect or the response to its upload was lost. */
  scheduleErasure(name: string): void {
    if (this.isInUse) this.#delete(name);
  }

  #delete(name: string): void {
    this.#index.set(name, "remove");
    this.#onRemoved(name);
  }

  #onRemoved(name: string): void {
    if (isPackName(name)) this.#removedPacks.onRemoved();
    this.#hasDeletions = true;
    this.notifyWork();
  }

  /** Reports that the disk has an intact copy of a suspect. Its object may be damaged, so an upload replaces it. */
  replace(name: string): void {
    if (this.target === "disk") this.#replaced.add(name);
    else if (this.#index.sizeOf(name) !== undefined) this.#index.set(name, undefined);
    this.notifyStored(name);
  }

  /** Runs {@link salvagePacks}, until it has succeeded once, and then has these packs deleted. Throws BucketError. */
  async salvage(): Promise<void> {
    const files = this.#files;
    if (files === undefined) return;
    this.#salvaging ??= salvagePacks(this.#bucket, this.#index, (...args) =>
      files.adopt(...args),
    ).then(
      (names) => {
        for (const name of names) if (this.#index.sizeOf(name) === undefined) this.#delete(name);
      },
      (error: unknown) => {
        this.#salvaging = undefined;
        throw error;
      },
    );
    await this.#salvaging;
  }

  // ── moving files ──

  async #run(files: ImmutableFiles): Promise<void> {
    await this.cache.measure();
    const backoff = new Backoff(passDelay);
    // The first delay is for successful passes, so a failure starts with the second.
    backoff.next();
    while (!this.#stop.signal.aborted) {
      this.#isBusy = true;
      const { received } = this.#notifications;
      try {
        // Deletions come first: a bucket at its quota accepts no uploads, and a migration may be stuck.
        await this.#deleteRemoved(files);
        if (this.target === "disk") await this.#migrateToDisk(files);
        else await this.#offload(files);
        this.#notifications.served = received;
        this.#isBusy = false;
        this.#lastError = undefined;
        backoff.reset();
      } catch (error) {
        const reason = messageOf(error);
        if (this.#lastError === undefined) this.#onError(reason);
        this.#lastError = reason;
      }
      const delayMs = backoff.next() * (0.5 + Math.random());
      await this.#waitForNextPass(delayMs, this.#lastError === undefined);
    }
  }

  /** Waits before the next pass. If the last pass succeeded and no work is left, it waits until there is some. */
  async #waitForNextPass(ms: number, isIdle: boolean): Promise<void> {
    if (this.#stop.signal.aborted) return;
    const woken = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    if (isIdle && !this.#hasWork && !this.cache.isFull) {
      const retryTimer = this.#deleteError && setTimeout(this.#wake, passDelay.maxMs).unref();
      return woken.finally(() => clearTimeout(retryTimer));
    }
    const pause = sleep(this.#hasWork ? ms : Math.max(ms, fullCacheDelayMs), undefined, {
      ref: false,
      signal: this.#stop.signal,
    });
    await pause.catch(() => undefined);
  }

  async #offload(files: ImmutableFiles): Promise<void> {
    // Earlier releases did not claim the bucket. No file may be evicted while this could be the wrong bucket.
    if (!this.#index.isEmpty) await this.#bucket.claim();
    if (this.#hasWork) {
      const newFiles = this.#newFiles;
      this.#newFiles = new Set();
      try {
        await this.#uploadAll(files, newFiles);
      } catch (error) {
        this.#newFiles = undefined;
        throw error;
      }
    }
    await this.cache.evict();
  }

  /**
   * Deletes removed files from the bucket, until it refuses one. A refusal does not block the other files: the next
   * pass continues after the refused one.
   */
  async #deleteRemoved(files: ImmutableFiles): Promise<void> {
    if (!this.#hasDeletions) return;
    this.#hasDeletions = false;
    const isDue = await this.#removedPacks.release({
      seal: () => files.seal(),
      upload: () => this.#uploadAll(files, []),
    });
    const previousError = this.#deleteError;
    this.#deleteError = undefined;
    try {
      for (const [name, size] of this.#index.entriesWrapping(this.#deleteCursor)) {
        if (this.#stop.signal.aborted) return;
        if (size !== undefined || !isDue(name)) continue;
        this.#deleteCursor = name;
        await this.#deleteObject(name);
      }
    } catch (error) {
      const reason = messageOf(error);
      this.#hasDeletions = true;
      this.#deleteError = `removed files are still in the bucket: ${reason}`;
      if (previousError === undefined) this.#onError(this.#deleteError);
    }
  }

  async #uploadAll(files: ImmutableFiles, large: Iterable<string> | undefined): Promise<void> {
    this.#remaining = 0;
    for await (const name of files.names(large))
      if (this.#index.sizeOf(name) === undefined) this.#remaining++;
    const names = files.names(large)[Symbol.asyncIterator]();
    let failure: unknown;
    const recordFailure = (error: unknown): void => {
      failure ??= error;
    };
    const worker = async (): Promise<void> => {
      for (let entry = await names.next(); !entry.done; entry = await names.next()) {
        if (this.#stop.signal.aborted || this.target === "disk") return;
        if (this.#index.sizeOf(entry.value) !== undefined) continue;
        // Expanding a recipe (delta) may fail for lack of disk space until other files have been evicted.
        const isIntact = await files.isIntact(entry.value).catch(recordFailure);
        if (isIntact === true) await this.#upload(entry.value);
        this.#remaining = Math.max(0, this.#remaining - 1);
        await this.cache.evict();
      }
    };
    const results = await Promise.allSettled(Array.from({ length: uploadConcurrency }, worker));
    for (const result of results) if (result.status === "rejected") throw result.reason;
    if (failure !== undefined) throw failure;
  }

  async #upload(name: string): Promise<void> {
    const stats = await unlessAbsent(this.#path(name), (path) => stat(path));
    if (stats === undefined) return;
    await this.#prepareUpload(name);
    await this.#bucket
      .put(name, { path: this.#path(name), bytes: stats.size })
      .catch((error: unknown) => {
        this.#hasDeletions = true;
        throw error;
      });
    this.#index.set(name, stats.size);
    this.cache.onUploaded(stats.size);
    // The file may have been removed during the upload.
    const stillExists = (await unlessAbsent(this.#path(name), stat))?.size === stats.size;
    if (!stillExists) this.scheduleDeletion(name);
  }

  /** Until its upload is confirmed, the object counts as one to delete: an erasure would not find it otherwise. */
  async #prepareUpload(name: string): Promise<void> {
    const isPack = isPackName(name);
    if (isPack && (await this.#bucket.get(name, 0, 1)) !== undefined) await this.salvage();
    this.#index.set(name, "remove");
    // The erasure of a large file knows its name without the index.
    if (isPack) await this.#index.flushed();
  }

  async #deleteObject(name: string): Promise<void> {
    // After a crash, the index must not say that the bucket has the file.
    await this.#index.flushed();
    await this.#bucket.remove(name);
    if (this.#index.sizeOf(name) === undefined) this.#index.set(name, undefined);
  }

  async #leaveBucket(): Promise<void> {
    await this.cache.measure();
    if (this.#index.isEmpty) await this.#bucket.release();
  }

  /** Throws DISK_FULL if the content of the bucket does not fit on the disk. */
  async checkRoom(): Promise<void> {
    await this.cache.remeasure();
    const { freeBytes, reserveBytes } = diskSpace(this.#directory);
    const needed = this.#index.totals.bytes - this.cache.localBytes;
    const room = freeBytes - reserveBytes;
    if (needed > 0 && needed > room)
      throw new DiskFullError(
        `the content in the bucket needs ${bytesText(needed)}, and the disk has room for ${bytesText(Math.max(0, room))}; add space, or stay there: smalti blobs migrate s3`,
      );
  }

  /** A backup may be older than the claim. */
  get #mayHaveUnknownPacks(): boolean {
    return this.#bucket.isClaimed || this.#wasInUse;
  }

  async #migrateToDisk(files: ImmutableFiles): Promise<void> {
    if (this.#mayHaveUnknownPacks) await this.salvage();
    await this.checkRoom();
    this.#remaining = this.#index.totals.files;
    const lost = { count: 0, first: "" };
    for (const [name, size] of this.#index.entries()) {
      if (size === undefined) continue;
      if (this.target !== "disk" || this.#stop.signal.aborted) return;
      if (!(await this.#restoreToDisk(files, name, size)) && lost.count++ === 0) lost.first = name;
      this.#remaining--;
    }
    await this.#deleteRemoved(files);
    if (lost.count === 0) return this.#leaveBucket();
    const others = lost.count === 1 ? "" : `, and so are ${lost.count - 1} more`;
    const reason = `${lost.first} is missing or damaged there${others}; the migration ends once its content is repaired or no longer retained; see: smalti fsck --repair`;
    throw new BucketError(this.#bucket.where, reason);
  }

  /**
   * A file is deleted from the bucket only once the disk has its stored blobs, and none is a suspect. Returns false if
   * one is. An intact local file is not downloaded.
   */
  async #restoreToDisk(files: ImmutableFiles, name: string, size: number): Promise<boolean> {
    if (files.hasSuspect(name)) return false;
    const { evictions } = this.cache;
    if (!(await files.isIntactLocally(name, size))) {
      await this.cache.restoreAll(name, size);
      if (this.#stop.signal.aborted || this.#index.isPendingDeletion(name)) return true;
      await files.findSuspects(name, size);
      if (files.hasSuspect(name)) return false;
    }
    await unlessAbsent(this.#path(name), syncFile);
    this.#volumes.verify();
    // The target may have changed meanwhile, which also schedules another pass.
    if (this.cache.evictions === evictions) this.scheduleDeletion(name);
    return true;
  }
}
