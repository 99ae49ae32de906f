import { setTimeout as sleep } from "node:timers/promises";
import { Backoff, messageOf } from "../../core/base/index.ts";
import type { BlobsReport, StateStore } from "../ports/index.ts";
import { isPackName } from "./blob-location.ts";
import type { BlobVolumes } from "./blob-volumes.ts";
import { BucketDeletions } from "./bucket-deletions.ts";
import { BucketReads } from "./bucket-reads.ts";
import { BucketSurvey } from "./bucket-survey.ts";
import { BucketUploads } from "./bucket-uploads.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import { ColdCache } from "./cold-cache.ts";
import { ColdIndex } from "./cold-index.ts";
import { recoverFromBucket } from "./cold-recovery.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import { MigrationToDisk } from "./migration-to-disk.ts";
import { isObjectIntact } from "./object-integrity.ts";
import { OldVersions } from "./old-versions.ts";
import { UnreadPacks } from "./unread-packs.ts";

/** Delay between two passes, milliseconds. While the bucket fails, exponential backoff doubles it up to `maxMs`. */
const passDelay = { firstMs: 500, maxMs: 60_000 };
/** Longest time without a pass, milliseconds. */
const idleMaxMs = 86_400_000;
/** Minimum delay if the cache is full and all its files are in use, milliseconds. */
const fullCacheDelayMs = 5000;
/** Most new large files that are remembered for the next pass. With more, it looks at all files. */
const newFilesMax = 65_536;
/** Time after which a waiting erasure is reported, milliseconds. */
const erasureLateMs = 60_000;

interface ColdOptions {
  readonly index: StateStore;
  readonly bucket: ClaimedBucket;
  readonly volumes: BlobVolumes;
  readonly cacheBytes: number;
  readonly onError?: (reason: string) => void;
}

/** The parts that need the files of the blob store. */
interface Workers {
  readonly files: ImmutableFiles;
  readonly uploads: BucketUploads;
  readonly deletions: BucketDeletions;
  readonly unread: UnreadPacks;
  readonly survey: BucketSurvey;
}

/**
 * Cold storage: keeps a bucket in step with the immutable files of a blob store. It runs one pass at a time, so the
 * upload and the deletion of an object never overlap.
 */
export class ColdFiles {
  readonly reads: BucketReads;
  readonly cache: ColdCache;
  readonly #directory: string;
  readonly #index: ColdIndex;
  readonly #bucket: ClaimedBucket;
  readonly #migration: MigrationToDisk;
  readonly #oldVersions: OldVersions;
  readonly #onError: (reason: string) => void;
  readonly #stop = new AbortController();
  #workers: Workers | undefined;
  #running: Promise<unknown> = Promise.resolve();
  #wake: () => void = () => undefined;
  /** Notifications of work: all, and those that a successful pass has seen at its start. */
  readonly #notifications = { received: 1, served: 0 };
  /** The large files that were stored since the last pass; `undefined` if unknown. Bound: `newFilesMax`. */
  #newFiles: Set<string> | undefined;
  /** Since when an erasure has been waiting for a pass, milliseconds. */
  #erasingSinceMs: number | undefined;
  #isBusy = true;
  /** False once this process has left the bucket. An index that says so may come from a backup. */
  #mayHaveContent = true;
  #lastError: string | undefined;

  constructor(directory: string, { index: state, bucket, volumes, ...options }: ColdOptions) {
    const [index, { signal }] = [new ColdIndex(state), this.#stop];
    this.#directory = directory;
    this.#index = index;
    this.#bucket = bucket;
    this.#onError = options.onError ?? (() => undefined);
    this.#oldVersions = new OldVersions(state, bucket.versions, index);
    const reads = new BucketReads({ bucket, index, signal, onError: this.#onError });
    const parts = { directory, index, bucket, reads, volumes, signal };
    this.reads = reads;
    this.cache = new ColdCache({
      ...parts,
      cacheBytes: options.cacheBytes,
      onFull: () => this.#wake(),
      // The object of a suspect may be the damaged copy.
      isPinned: (name) => this.target === "disk" || this.#workers?.files.hasSuspect(name) === true,
      isIntact: (name, size) => this.#isIntactLocally(name, size),
      isObjectIntact: (name, size) => isObjectIntact(reads, name, size),
      onMismatch: (name) => this.replace(name),
    });
    this.#migration = new MigrationToDisk({ ...parts, cache: this.cache });
  }

  /** Runs {@link recoverFromBucket}. */
  recover(): Promise<number> {
    return recoverFromBucket(this.#directory, { bucket: this.#bucket, index: this.#index });
  }

  start(files: ImmutableFiles): void {
    const parts = {
      directory: this.#directory,
      bucket: this.#bucket,
      index: this.#index,
      cache: this.cache,
      oldVersions: this.#oldVersions,
      signal: this.#stop.signal,
      files,
    };
    const uploads = new BucketUploads({ ...parts, discard: (name) => this.#discard(name) });
    const deletions = new BucketDeletions({
      ...parts,
      uploadPacks: () => uploads.run([]),
      onNameFreed: () => this.notifyWork(),
    });
    const survey = new BucketSurvey({
      ...parts,
      isWanted: () => this.#mayHaveContent,
      repair: (name) => this.repairObject(name),
      onFound: () => this.#requestDeletions(false),
    });
    const unread = new UnreadPacks({
      ...parts,
      survey,
      onRead: () => this.#requestDeletions(true),
    });
    this.#workers = { files, uploads, deletions, unread, survey };
    this.#running = Promise.all([this.#run(this.#workers), this.reads.monitor(), survey.monitor()]);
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
    this.#mayHaveContent = true;
    this.#newFiles = undefined;
    this.notifyWork();
  }

  /** Throws DISK_FULL if the content of the bucket does not fit on the disk. */
  checkRoom(): Promise<void> {
    return this.#migration.checkRoom();
  }

  report(): BlobsReport {
    const { uploads, unread, survey } = this.#workers ?? {};
    const { target } = this;
    return {
      in: target,
      where: this.#bucket.where,
      ...this.#index.totals,
      hereBytes: this.cache.localBytes,
      waiting: target === "disk" ? this.#migration.remaining : (uploads?.remaining ?? 0),
      isSettled:
        !this.#hasWork && !this.#isBusy && unread?.isSettled === true && survey?.isSettled === true,
      trouble:
        this.#lastError ??
        this.reads.problem ??
        this.cache.mismatches.problem ??
        this.#leftovers ??
        this.#lateErasure,
    };
  }

  get #leftovers(): string | undefined {
    const { unread, deletions, survey } = this.#workers ?? {};
    return unread?.problem ?? deletions?.problem ?? survey?.problem ?? this.#oldVersions.problem;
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

  async #isIntactLocally(name: string, size: number): Promise<boolean> {
    return (await this.#workers?.files.isIntactLocally(name, size)) === true;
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
    const index = this.#index;
    const isAttached = index.sizeOf(name) !== undefined;
    // The compaction has not read the object, which may have what the local pack lacks.
    if (isPackName(name) && !isAttached) index.setFingerprint(name, undefined);
    const mayExist = isPackName(name) && this.#mayHaveContent;
    if (isAttached || mayExist || index.isDetached(name)) this.#discard(name);
  }

  /** Reports that a blob was erased, with the name that it has as a large file. The index may lack objects that hold it. */
  scheduleErasure(name: string): void {
    if (!this.#mayHaveContent) return;
    this.prioritiseDeletions();
    this.#workers?.survey.hasten();
    this.#discard(name);
  }

  /** Makes uploads wait for the deletions so far, which belong to an erasure. */
  prioritiseDeletions(): void {
    if (this.#mayHaveContent) this.#erasingSinceMs ??= performance.now();
  }

  #discard(name: string): void {
    this.#index.detach(name, { isDispensable: true });
    this.#requestDeletions(isPackName(name));
  }

  #requestDeletions(hasMovedBlobs: boolean): void {
    this.#workers?.deletions.request({ hasMovedBlobs });
    this.notifyWork();
  }

  /** Reports that the disk has an intact copy of a file whose object may be damaged. An upload replaces that. */
  replace(name: string): void {
    const size = this.#index.sizeOf(name);
    if (size !== undefined) this.#index.detach(name, { isDispensable: false });
    this.cache.onDetached(size ?? 0);
    if (isPackName(name)) this.#requestDeletions(false);
    else this.notifyStored(name);
  }

  /** Reports that an object is missing or damaged. Returns whether the disk has an intact file, which then replaces it. */
  async repairObject(name: string): Promise<boolean> {
    const size = this.#index.sizeOf(name);
    let isRepaired = size === undefined;
    const check = async (): Promise<boolean> =>
      size !== undefined && this.#isIntactLocally(name, size);
    await this.cache.unlessChanged(name, check, (isIntact) => {
      isRepaired ||= isIntact;
      if (isIntact && this.#index.sizeOf(name) === size) this.replace(name);
    });
    return isRepaired;
  }

  /** Attaches the object of a large file that the host needs and cannot read, if there is one. Throws BucketError. */
  async discover(name: string, size: number): Promise<void> {
    const isWanted = (): boolean =>
      this.#index.sizeOf(name) !== size && !this.#index.isDispensable(name);
    if (!this.#mayHaveContent || size === 0 || !isWanted()) return;
    if ((await this.#bucket.get(name, size - 1, size + 1))?.length !== 1) return;
    if (!isWanted() || this.#workers?.files.has(name) !== true) return;
    this.#index.attach(name, size);
    await this.cache.createHole(name);
    this.notifyWork();
  }

  /** Runs {@link UnreadPacks.search}. */
  async search(pack: string | undefined, isForced: boolean): Promise<void> {
    if (!this.#mayHaveContent) return;
    await this.#workers?.unread.search(pack, isForced);
    if (this.#workers?.unread.idleMs === 0) this.#wake();
  }

  // ── passes ──

  async #run(workers: Workers): Promise<void> {
    const backoff = new Backoff(passDelay);
    // The first delay is for successful passes, so a failure starts with the second.
    backoff.next();
    for (let isMeasured = false; !this.#stop.signal.aborted;) {
      this.#isBusy = true;
      const { received } = this.#notifications;
      const previous = this.#lastError ?? this.#leftovers;
      try {
        if (!isMeasured) await this.cache.measure();
        isMeasured = true;
        await this.#pass(workers);
        this.#notifications.served = received;
        this.#isBusy = false;
        this.#lastError = undefined;
        backoff.reset();
      } catch (error) {
        this.#lastError = messageOf(error);
      }
      const problem = this.#lastError ?? this.#leftovers;
      if (problem !== undefined && previous === undefined) this.#onError(problem);
      await this.#waitForNextPass(workers, backoff.next() * (0.5 + Math.random()));
    }
  }

  async #pass(workers: Workers): Promise<void> {
    const { deletions, unread } = workers;
    // Deletions come first: a bucket at its quota accepts no uploads, and a migration may be stuck.
    await deletions.sweep();
    if (!deletions.isRequested) this.#erasingSinceMs = undefined;
    await unread.step();
    await (this.target === "disk" ? this.#migrateToDisk(workers) : this.#offload(workers));
  }

  /** If the last pass succeeded and no work is left, it waits until there is some. */
  async #waitForNextPass({ deletions, unread }: Workers, ms: number): Promise<void> {
    const { signal } = this.#stop;
    if (signal.aborted) return;
    const idleMs = Math.min(
      unread.idleMs,
      deletions.problem === undefined ? idleMaxMs : passDelay.maxMs,
    );
    if (this.#lastError === undefined && !this.#hasWork && !this.cache.isFull) {
      let timer: NodeJS.Timeout | undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
        timer = setTimeout(resolve, Math.max(ms, idleMs)).unref();
      });
      return clearTimeout(timer);
    }
    const pauseMs = this.#hasWork ? ms : Math.max(ms, Math.min(idleMs, fullCacheDelayMs));
    await sleep(pauseMs, undefined, { ref: false, signal }).catch(() => undefined);
  }

  async #offload({ uploads }: Workers): Promise<void> {
    // Earlier releases did not claim the bucket. No file may be evicted while this could be the wrong bucket.
    if (!this.#index.isEmpty) await this.#bucket.claim();
    if (this.#hasWork) {
      const newFiles = this.#newFiles;
      const isErasing = (): boolean => this.#erasingSinceMs !== undefined;
      this.#newFiles = new Set();
      try {
        await uploads.run(newFiles, isErasing);
        if (isErasing()) this.#newFiles = undefined;
      } catch (error) {
        this.#newFiles = undefined;
        // A file that the bucket refuses must not keep the others on the disk.
        await this.cache.evict().catch(() => undefined);
        throw error;
      }
    }
    await this.cache.evict();
  }

  async #migrateToDisk({ files, deletions, unread, survey }: Workers): Promise<void> {
    await this.#migration
      .run(files, {
        discover: (name, size) => this.discover(name, size),
        onRestored: (name) => this.#discard(name),
      })
      .finally(() => deletions.sweep());
    if (!this.#mayHaveContent) return;
    await survey.listPacks();
    if (await survey.listLarge()) return this.notifyWork();
    if (this.target !== "disk" || !this.#index.isEmpty || !unread.isSettled) return;
    await survey.listVersions("");
    await deletions.sweep();
    if (this.target !== "disk") return;
    await this.#bucket.release();
    this.#mayHaveContent = this.target !== "disk";
  }
}
