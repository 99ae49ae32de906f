import { stat } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, BoundedSet, messageOf } from "../../core/base/index.ts";
import { unlessAbsent } from "../files/index.ts";
import { type BlobsReport, BucketError, type StateStore } from "../ports/index.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import { BucketReads } from "./bucket-reads.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdCache } from "./cold-cache.ts";
import { ColdIndex } from "./cold-index.ts";
import { recoverFromBucket } from "./cold-recovery.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { localPath } from "./large-directory.ts";
import { MigrationToDisk } from "./migration-to-disk.ts";
import { isObjectIntact } from "./object-integrity.ts";
import { OldVersions } from "./old-versions.ts";
import { adoptPack, isPackName, salvagePacks, unreadText } from "./pack-salvage.ts";
import { RemovedPacks } from "./removed-packs.ts";
import { UnreadPacks } from "./unread-packs.ts";

/** Most concurrent uploads. */
const uploadConcurrency = 4;
/** Delay between two passes, milliseconds. While the bucket fails, exponential backoff doubles it up to `maxMs`. */
const passDelay = { firstMs: 500, maxMs: 60_000 };
/** Minimum delay if the cache is full and all its files are in use, milliseconds. */
const fullCacheDelayMs = 5000;
/** Most new large files that are remembered for the next pass. With more, it looks at all files. */
const newFilesMax = 65_536;
const refusedMax = 4096;
/** Time between two attempts to read a damaged pack, and after which a waiting erasure is reported; milliseconds. */
const rereadEveryMs = 600_000;
const erasureLateMs = 60_000;

/**
 * Cold storage: uploads the immutable files of a blob store to a bucket, deletes removed ones there, and migrates them
 * back to the disk on request.
 */
export class ColdFiles {
  readonly #directory: string;
  readonly #index: ColdIndex;
  readonly #bucket: ClaimedBucket;
  readonly #removedPacks: RemovedPacks;
  readonly #migration: MigrationToDisk;
  readonly #oldVersions: OldVersions;
  readonly #unread: UnreadPacks;
  /** When the unread packs were last read again, and since when an erasure has been waiting; milliseconds. */
  #rereadMs = Number.NEGATIVE_INFINITY;
  #erasingSinceMs: number | undefined;
  readonly reads: BucketReads;
  readonly cache: ColdCache;
  readonly #onError: (reason: string) => void;
  readonly #stop = new AbortController();
  #files: ImmutableFiles | undefined;
  #salvaging: Promise<void> | undefined;
  #running: Promise<unknown> = Promise.resolve();
  #wake: () => void = () => undefined;
  /** Notifications of work: all, and those that a successful pass has seen at its start. */
  readonly #notifications = { received: 1, served: 0 };
  /** The large files that were stored since the last pass; `undefined` if unknown. Bound: `newFilesMax`. */
  #newFiles: Set<string> | undefined;
  /** Files that were repaired during a migration to the disk. Bound: the suspects. */
  readonly #replaced = new Set<string>();
  /** Files whose upload has failed before. */
  readonly #refused = new BoundedSet<string>(refusedMax, "oldest");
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
    this.#onError = options.onError ?? (() => undefined);
    this.#unread = new UnreadPacks(options.index);
    this.#oldVersions = new OldVersions(options.index, options.bucket.versions);
    this.reads = new BucketReads({
      bucket: options.bucket,
      index: this.#index,
      signal: this.#stop.signal,
      onError: this.#onError,
    });
    this.cache = new ColdCache({
      directory,
      index: this.#index,
      reads: this.reads,
      volumes: options.volumes,
      cacheBytes: options.cacheBytes,
      signal: this.#stop.signal,
      onFull: () => this.#wake(),
      // The object of a suspect may be the damaged copy.
      isPinned: (name) => this.target === "disk" || this.#files?.hasSuspect(name) === true,
      isIntact: async (name, size) => (await this.#files?.isIntactLocally(name, size)) === true,
      isObjectIntact: (name, size) => isObjectIntact(this.reads, name, size),
      onMismatch: (name) => this.#uploadAgain(name),
    });
    this.#migration = new MigrationToDisk({
      directory,
      index: this.#index,
      bucket: this.#bucket,
      cache: this.cache,
      reads: this.reads,
      volumes: options.volumes,
      signal: this.#stop.signal,
    });
    this.#wasInUse = this.isInUse;
  }

  #uploadAgain(name: string): void {
    this.#index.set(name, undefined);
    if (isPackName(name)) this.#salvaging = undefined;
    this.notifyStored(name);
  }

  /** Reports that an object is missing or damaged. Returns whether the disk has an intact file, which then replaces it. */
  async repairObject(name: string): Promise<boolean> {
    const size = this.#index.sizeOf(name);
    let isRepaired = size === undefined;
    const check = async (): Promise<boolean> =>
      size !== undefined && (await this.#files?.isIntactLocally(name, size)) === true;
    await this.cache.unlessChanged(name, check, (isIntact) => {
      isRepaired ||= isIntact;
      if (isIntact && this.target === "s3" && this.#index.sizeOf(name) === size)
        this.#uploadAgain(name);
    });
    return isRepaired;
  }

  /** Runs {@link recoverFromBucket}. */
  recover(): Promise<number> {
    return recoverFromBucket(this.#directory, { bucket: this.#bucket, index: this.#index });
  }

  start(files: ImmutableFiles): void {
    this.#files = files;
    this.#running = Promise.all([this.#run(files), this.reads.monitor()]);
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
      trouble:
        this.#lastError ??
        this.reads.problem ??
        this.cache.mismatches.problem ??
        this.#deleteError ??
        this.#lateErasure,
    };
    return { in: target, where, files, bytes, hereBytes: this.cache.localBytes, ...progress };
  }

  get #lateErasure(): string | undefined {
    const isLate =
      performance.now() > (this.#erasingSinceMs ?? Number.POSITIVE_INFINITY) + erasureLateMs;
    return isLate
      ? "content that was taken down is still in the bucket: its deletion waits for a transfer"
      : undefined;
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
  scheduleDeletion(
    name: string,
    { isErasing = false }: { readonly isErasing?: boolean } = {},
  ): void {
    if (isErasing && this.isInUse) this.#erasingSinceMs ??= performance.now();
    if (this.#index.sizeOf(name) !== undefined) this.#delete(name);
    else if (isPackName(name)) this.#onRemoved(name);
  }

  /** Also deletes an object that the index lacks, because it is suspect or the response to its upload was lost. */
  scheduleErasure(name: string): void {
    if (!this.isInUse) return;
    this.#erasingSinceMs ??= performance.now();
    this.#delete(name);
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

  /** Looks for a needed file that the index lacks: a listing may have omitted it. Throws BucketError. */
  async discover(name: string, size: number): Promise<void> {
    const isUnknown = (): boolean =>
      !this.cache.isUploaded(name) && !this.#index.isPendingDeletion(name);
    if (!this.#bucket.isClaimed || size === 0 || !isUnknown()) return;
    if ((await this.#bucket.get(name, size - 1, size))?.length !== 1) return;
    if (!isUnknown() || this.#files?.hasSuspect(name) !== true) return;
    this.#index.set(name, size);
    await this.cache.createHole(name);
    this.notifyWork();
  }

  /** Runs {@link salvagePacks}, until it has succeeded once, and then has these packs deleted. Throws BucketError. */
  async salvage(): Promise<void> {
    const files = this.#files;
    if (files === undefined) return;
    const hasIntactCopy = async (name: string, bytes: number): Promise<boolean> =>
      (await unlessAbsent(this.#path(name), stat))?.size === bytes &&
      files.isIntactLocally(name, bytes);
    this.#salvaging ??= salvagePacks(this.#bucket, this.#index, {
      adopt: (...args) => files.adopt(...args),
      hasIntactCopy,
    }).then(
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
        await this.#uploadAll(files, newFiles, true);
        if (this.#erasingSinceMs !== undefined) this.#newFiles = undefined;
      } catch (error) {
        this.#newFiles = undefined;
        // A file that the bucket refuses must not keep the others on the disk.
        await this.cache.evict().catch(() => undefined);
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
    await this.#rereadUnread(files);
    const { isDue, obstacle } = await this.#removedPacks.release({
      seal: () => files.seal(),
      upload: () => this.#uploadAll(files, []),
    });
    const previousError = this.#deleteError;
    try {
      for (const [name, size] of this.#index.entriesWrapping(this.#deleteCursor)) {
        if (this.#stop.signal.aborted) return;
        if (size !== undefined || !isDue(name) || this.#unread.has(name)) continue;
        this.#deleteCursor = name;
        await this.#deleteObject(files, name);
      }
      await this.#oldVersions.sweep();
      this.#deleteError = obstacle ?? this.#oldVersions.problem ?? this.#unreadProblem;
    } catch (error) {
      this.#deleteError = `removed files are still in the bucket: ${messageOf(error)}`;
    }
    // An erasure that came meanwhile has asked for another pass.
    if (!this.#hasDeletions) this.#erasingSinceMs = undefined;
    if (this.#deleteError === undefined) return;
    this.#hasDeletions = true;
    if (previousError === undefined) this.#onError(this.#deleteError);
  }

  /** Takes the blobs out of the packs that had gaps. A failure leaves them for the next attempt. */
  async #rereadUnread(files: ImmutableFiles): Promise<void> {
    if (performance.now() < this.#rereadMs + rereadEveryMs) return;
    const reread = async (pack: {
      readonly name: string;
      readonly bytes: number;
    }): Promise<void> => {
      this.#rereadMs = performance.now();
      const isGone = (await this.#bucket.get(pack.name, 0, 1)) === undefined;
      const adopt = (blobs: AsyncIterable<Uint8Array>): Promise<void> =>
        files.adopt(blobs, new Set());
      if (!isGone && !(await adoptPack(this.#bucket, pack, adopt))) return;
      this.#unread.set(pack.name, undefined);
      this.#removedPacks.onRemoved();
    };
    for (const pack of this.#unread.all()) await reread(pack).catch(() => undefined);
  }

  get #unreadProblem(): string | undefined {
    const pack = this.#unread.all().find(({ name }) => this.#index.isPendingDeletion(name));
    return pack && unreadText(pack.name);
  }

  /** With `yieldsToErasure`, it ends early when an erasure is waiting. */
  async #uploadAll(
    files: ImmutableFiles,
    large: Iterable<string> | undefined,
    yieldsToErasure = false,
  ): Promise<void> {
    this.#remaining = 0;
    for await (const name of files.names(large))
      if (this.#index.sizeOf(name) === undefined) this.#remaining++;
    const names = this.#refusedLast(files.names(large));
    let failure: unknown;
    const recordFailure = (error: unknown): void => {
      failure ??= error;
    };
    const isOver = (): boolean =>
      this.#stop.signal.aborted ||
      this.target === "disk" ||
      (yieldsToErasure && this.#erasingSinceMs !== undefined);
    const worker = async (): Promise<void> => {
      for (let entry = await names.next(); !entry.done; entry = await names.next()) {
        if (isOver()) return;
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

  /** So files that the bucket keeps refusing block no others. */
  async *#refusedLast(names: AsyncIterable<string>): AsyncGenerator<string, undefined> {
    const refused: string[] = [];
    for await (const name of names)
      if (this.#refused.has(name)) refused.push(name);
      else yield name;
    // A new order gives each of them its turn.
    const first = Math.floor(Math.random() * refused.length);
    yield* [...refused.slice(first), ...refused.slice(0, first)];
  }

  async #upload(name: string): Promise<void> {
    const stats = await unlessAbsent(this.#path(name), (path) => stat(path));
    if (stats === undefined) return;
    try {
      const isReplacing = await this.#prepareUpload(name);
      await this.#bucket.put(name, { path: this.#path(name), bytes: stats.size });
      if (isReplacing) await this.#onReplaced(name);
      else if (!isPackName(name)) this.#oldVersions.forget(name);
    } catch (error) {
      this.#hasDeletions = true;
      this.#refused.add(name);
      throw error;
    }
    this.#index.set(name, stats.size);
    this.cache.onUploaded(name, stats.size);
    // The file may have been removed during the upload.
    const stillExists = (await unlessAbsent(this.#path(name), stat))?.size === stats.size;
    if (!stillExists) this.scheduleDeletion(name);
  }

  /** The earlier pack of this name may have held other blobs, which no later erasure would find. */
  async #onReplaced(name: string): Promise<void> {
    await this.#oldVersions.add(name);
    this.#hasDeletions = true;
    this.notifyWork();
  }

  /**
   * Until its upload is confirmed, the object counts as one to delete: an erasure would not find it otherwise. Returns
   * whether the upload replaces a pack.
   */
  async #prepareUpload(name: string): Promise<boolean> {
    const isPack = isPackName(name);
    const isReplacing = isPack && (await this.#bucket.get(name, 0, 1)) !== undefined;
    if (isReplacing) await this.#salvageBeforeReplacing(name);
    this.#index.set(name, "unconfirmed");
    // The erasure of a large file knows its name without the index.
    if (isPack) await this.#index.flushed();
    return isReplacing;
  }

  async #salvageBeforeReplacing(name: string): Promise<void> {
    await this.salvage();
    if (this.#index.isPendingDeletion(name)) return;
    this.#salvaging = undefined;
    throw new BucketError(this.#bucket.where, `${name} exists, but the listing omits it`);
  }

  /** An index from a backup may predate the confirmation of an upload, and the eviction that followed. */
  async #mayBeOnlyCopy(files: ImmutableFiles, name: string): Promise<boolean> {
    if (!this.#index.isUnconfirmed(name)) return false;
    const size = (await unlessAbsent(this.#path(name), (path) => stat(path)))?.size ?? 0;
    return size > 0 && !(await files.isIntactLocally(name, size));
  }

  async #deleteObject(files: ImmutableFiles, name: string): Promise<void> {
    if ((await this.#mayBeOnlyCopy(files, name)) && this.#index.isUnconfirmed(name))
      return this.#uploadAgain(name);
    // After a crash, the index must not say that the bucket has the file.
    await this.#index.flushed();
    await this.#bucket.remove(name);
    await this.#oldVersions.add(name);
    if (this.#index.sizeOf(name) === undefined) this.#index.set(name, undefined);
  }

  /** Throws DISK_FULL if the content of the bucket does not fit on the disk. */
  checkRoom(): Promise<void> {
    return this.#migration.checkRoom();
  }

  async #migrateToDisk(files: ImmutableFiles): Promise<void> {
    // A backup may be older than the claim.
    if (this.#bucket.isClaimed || this.#wasInUse) await this.salvage();
    for await (const { name, size } of files.largeSuspects()) await this.discover(name, size);
    await this.#migration.run(files, {
      onProgress: (remaining) => {
        this.#remaining = remaining;
      },
      onRestored: (name) => this.scheduleDeletion(name),
      deleteRestored: async () => {
        await this.#deleteRemoved(files);
        // Some credentials can never delete, so a failure does not stop the migration. But it may have passed.
        if (this.#deleteError !== undefined) await this.#deleteRemoved(files);
      },
    });
  }
}
