import { constants as fileConstants } from "node:fs";
import { access, mkdir } from "node:fs/promises";
import { constants } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { hasCode, messageOf, Overlay } from "../../core/base/index.ts";
import { diskSpace, ignoreAbsent, PinnedPath, syncDirectory } from "../files/index.ts";
import {
  DiskFullError,
  type FrozenState,
  type StateStore,
  type StateValue,
  StorageError,
} from "../ports/index.ts";
import {
  defaultLayout,
  dissolveRuns,
  memoryOf,
  StateCommit,
  type StateStoreOptions,
} from "./state-commit.ts";
import { StateDatabase } from "./state-database.ts";
import { WritingThread } from "./state-thread.ts";
import { StoredEntries } from "./stored-entries.ts";

type Entries = Overlay<StateValue>;

const noEntries = (): Entries => new Overlay(memoryOf);

function resolveValue(value: StateValue): Uint8Array | undefined {
  return typeof value === "function" ? value() : value;
}

function* resolveEntries(entries: Entries): Iterable<readonly [string, Uint8Array | undefined]> {
  for (const [key, value] of entries.entries()) yield [key, resolveValue(value)];
}

/** Opens the state store in a directory, or creates it. Throws STORAGE_OPEN_FAILED, STORAGE_STATE_CORRUPT. */
export async function openStateStore(
  directory: string,
  options: StateStoreOptions = {},
): Promise<LmdbStateStore> {
  await requireAccess(directory);
  const store = openDatabase(directory, options);
  try {
    // LMDB syncs its file, but not the names that lead to it. No log can restore a store of registers.
    for (const path of [directory, dirname(directory)]) await syncDirectory(path);
  } catch (error) {
    await store.close();
    throw error;
  }
  return store;
}

/** LMDB crashes on a lock file that it cannot open, and its other errors would pass for damage. */
async function requireAccess(directory: string): Promise<void> {
  try {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    for (const name of ["data.mdb", "lock.mdb"])
      await access(join(directory, name), fileConstants.R_OK | fileConstants.W_OK).catch(
        ignoreAbsent,
      );
  } catch (cause) {
    const message = `cannot open the state store ${directory}: ${messageOf(cause)}; mount or repair the disk, or correct its permissions, and start again`;
    throw new StorageError("STORAGE_OPEN_FAILED", message, { cause });
  }
}

function openDatabase(directory: string, options: StateStoreOptions): LmdbStateStore {
  try {
    return new LmdbStateStore(directory, new StateDatabase(directory), options);
  } catch (error) {
    const reason = messageOf(error);
    throw new StorageError(
      "STORAGE_STATE_CORRUPT",
      `cannot open the state store ${directory}: ${reason}`,
      { cause: error },
    );
  }
}

/**
 * Most entries that the main thread writes in one transaction (about 15 ms). A worker thread writes larger
 * transactions.
 */
const inlineMax = 4096;
/**
 * Consecutive commits of more than `entries` entries form a burst. The main thread writes the `first` commits. If the
 * burst continues, starting the worker thread pays off.
 */
const burst = { entries: 512, first: 2 };
/** Memory of uncommitted entries above which {@link LmdbStateStore.drained} waits, bytes. Several ordinary commits fit. */
const backlogBytesMax = 16 * 1024 * 1024;
/** Delay until pending entries are committed, milliseconds. */
const commitDelayMs = 1000;
/** A commit is estimated to need a page for each entry, and some more. */
const pages = { bytes: 4096, extra: 16 };
/** On a full disk: how long a flush waits for space, its poll interval, and how many entries may wait in memory. */
const full = { waitMs: 10_000, pollMs: 250, entriesMax: 1_000_000 };

/**
 * A state store in LMDB. Written entries are visible immediately, and reach LMDB up to a second later, many in one
 * transaction: a transaction costs more than most writes, and after a crash the write-ahead log restores the state. A
 * worker thread runs the commits that would block the event loop. Uncommitted entries are read from memory. Keys that
 * are hashes go to sorted runs (`docs/decisions/64-sorted-runs.md`).
 */
export class LmdbStateStore implements StateStore {
  readonly #directory: string;
  readonly #pinned: PinnedPath;
  readonly #database: StateDatabase;
  readonly #options: StateStoreOptions;
  #stored: StoredEntries;
  readonly #writer: WritingThread;
  /**
   * Entries for the next commit. Bound: `inlineMax` (4096) entries or one second; while the worker thread commits,
   * `backlogBytesMax` and one batch, since execution waits for {@link drained}.
   */
  #pending: Entries = noEntries();
  /** Entries that the worker thread is committing. Bound: one commit; emptied once it is durable. */
  #committing: Entries = noEntries();
  #threadCommit: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #failure: StorageError | undefined;
  #isClosed = false;
  /** Whether the last commit found the disk full. Its entries are pending again. */
  #isFull = false;
  /** Consecutive commits that had more than `burst.entries` entries. */
  #burstLength = 0;

  constructor(directory: string, database: StateDatabase, options: StateStoreOptions) {
    this.#directory = directory;
    this.#pinned = new PinnedPath(join(directory, "data.mdb"));
    this.#database = database;
    this.#writer = new WritingThread(directory, options);
    this.#options = options;
    this.#stored = new StoredEntries(database);
  }

  get(key: string): Uint8Array | undefined {
    const layer = this.#pending.layerWith(key) ?? this.#committing.layerWith(key);
    if (layer !== undefined) return resolveValue(layer.get(key));
    return this.#stored.get(key);
  }

  write(...parts: readonly Iterable<readonly [string, StateValue]>[]): void {
    if (this.#failure !== undefined) throw this.#failure;
    for (const entries of parts) this.#pending.add(entries);
    this.#scheduleCommit();
  }

  /**
   * Commits a large set of entries now, and a small one later: more may follow, and then all go to the worker thread.
   */
  #scheduleCommit(): void {
    if (this.#isFull ? this.#pending.size > full.entriesMax : this.#isLarge(inlineMax))
      this.#commit();
    else if (this.#pending.size > 0)
      this.#timer ??= setTimeout(() => this.#commitOnTimer(), commitDelayMs);
  }

  #isLarge(entriesMax: number): boolean {
    const { stepBytes } = this.#options.layout ?? defaultLayout;
    return this.#pending.size > entriesMax || this.#pending.weight > stepBytes;
  }

  /** Commits from the timer. A failure is thrown by the next write. */
  #commitOnTimer(): void {
    try {
      this.#commit(this.#burstLength < burst.first ? inlineMax : burst.entries);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  }

  /**
   * Commits all pending entries atomically. If the worker thread is committing, they follow when it is done.
   */
  #commit(inlineLimit = inlineMax): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#threadCommit !== undefined || this.#pending.size === 0) return;
    this.#isFull = !this.#hasRoom();
    if (this.#isFull) return this.#postpone();
    this.#burstLength = this.#pending.size > burst.entries ? this.#burstLength + 1 : 0;
    // The worker thread opens the database by its path.
    if (this.#isLarge(inlineLimit) && this.#pinned.isUnchanged) this.#commitInThread();
    else this.#commitInline();
  }

  /** LMDB can overrun a buffer when it reports a failed write, so a commit that is likely to fail is not tried. */
  #hasRoom(): boolean {
    try {
      const { freeBytes, ballastBytes } = diskSpace(this.#directory);
      const estimate = pages.bytes * (pages.extra + this.#pending.size);
      return freeBytes >= Math.min(estimate, ballastBytes / 2);
    } catch {
      // The open files may still work.
      return true;
    }
  }

  #postpone(): void {
    this.#isFull = true;
    if (this.#pending.size > full.entriesMax) this.#failure = this.#fullError();
    else this.#scheduleCommit();
  }

  #fullError(): DiskFullError {
    return new DiskFullError(`the disk is full: cannot write ${this.#directory}; add space`);
  }

  /** LMDB reports a short write as EIO. A failed transaction leaves the database as it was. */
  #isOutOfSpace(error: unknown): boolean {
    const { code } = error as { code?: unknown };
    const { ENOSPC, EDQUOT, EIO } = constants.errno;
    return code === ENOSPC || code === EDQUOT || (code === EIO && !this.#hasRoom());
  }

  #commitInline(): void {
    try {
      this.#pinned.verify();
      new StateCommit(this.#database, this.#options).finish(resolveEntries(this.#pending));
      this.#stored.refresh();
      this.#pending.clear();
    } catch (error) {
      if (!this.#isOutOfSpace(error)) throw this.#recordFailure(error);
      this.#postpone();
    }
  }

  #commitInThread(): void {
    this.#committing = this.#pending;
    this.#pending = noEntries();
    this.#threadCommit = this.#writer
      .write(resolveEntries(this.#committing))
      .then(
        () => {
          // Otherwise the main thread would keep reading the state from before the commit.
          this.#database.lmdb.resetReadTxn();
          this.#stored.refresh();
          this.#committing = noEntries();
        },
        (error) => {
          if (!this.#isOutOfSpace(error)) return void this.#recordFailure(error);
          this.#committing.add(this.#pending.entries());
          [this.#pending, this.#committing, this.#isFull] = [this.#committing, noEntries(), true];
        },
      )
      .finally(() => {
        this.#threadCommit = undefined;
        if (this.#failure === undefined) this.#scheduleCommit();
      });
  }

  #recordFailure(error: unknown): StorageError {
    const reason = messageOf(error);
    // A merge of runs reads, and may find damage. An error from the worker thread keeps its code, but not its class.
    const isDamage = hasCode(error, "STORAGE_STATE_CORRUPT");
    this.#failure = new StorageError(
      isDamage ? "STORAGE_STATE_CORRUPT" : "STORAGE_WRITE_FAILED",
      `cannot write ${this.#directory}: ${reason}`,
      { cause: error },
    );
    if (!this.#isClosed) this.#options.onFailure?.(this.#failure);
    return this.#failure;
  }

  *range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
    readonly limit?: number;
  }): Iterable<readonly [string, Uint8Array]> {
    const { limit = Number.POSITIVE_INFINITY } = range;
    let count = 0;
    const isCommitted = this.#pending.size + this.#committing.size === 0;
    for (const [key, value] of isCommitted ? this.#stored.range(range) : this.#merged(range)) {
      if (count >= limit) return;
      const bytes = resolveValue(value);
      if (bytes === undefined) continue;
      yield [key, bytes];
      if (++count >= limit) return;
    }
  }

  keys({ start, end }: { readonly start: string; readonly end: string }): readonly string[] {
    const keys = new Set(this.#stored.keys({ start, end }));
    for (const [key, value] of this.#uncommitted({ start, end }))
      if (resolveValue(value) === undefined) keys.delete(key);
      else keys.add(key);
    return [...keys].sort();
  }

  /**
   * Merges stored and uncommitted entries in key order. Uncommitted ones win; a removed key has the value `undefined`.
   */
  *#merged(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
  }): Iterable<readonly [string, StateValue]> {
    const sign = range.reverse === true ? -1 : 1;
    const uncommitted = this.#uncommitted(range).sort(([a], [b]) => (a < b ? -sign : sign));
    let next = 0;
    for (const entry of this.#stored.range(range)) {
      const [key] = entry;
      for (; next < uncommitted.length; next++) {
        const candidate = uncommitted[next];
        if (candidate === undefined || candidate[0] === key || candidate[0] < key !== sign > 0)
          break;
        yield candidate;
      }
      if (uncommitted[next]?.[0] === key) continue;
      yield entry;
    }
    yield* uncommitted.slice(next);
  }

  #uncommitted({ start, end }: { start: string; end: string }): (readonly [string, StateValue])[] {
    const entries = this.#committing.between(start, end);
    for (const [key, value] of this.#pending.between(start, end)) entries.set(key, value);
    return [...entries];
  }

  async drained(): Promise<void> {
    const isBehind = (): boolean =>
      this.#pending.weight + this.#committing.weight > backlogBytesMax;
    while (this.#threadCommit !== undefined && isBehind()) await this.#threadCommit;
  }

  async flushed(): Promise<void> {
    // The running commit, and then the pending entries. Later ones do not count, or a busy host would wait forever.
    await this.#threadCommit;
    await this.#commitOnceThereIsRoom();
    await this.#database.lmdb.flushed;
    try {
      this.#pinned.verify();
    } catch (error) {
      throw this.#recordFailure(error);
    }
  }

  async #commitOnceThereIsRoom(): Promise<void> {
    for (const untilMs = performance.now() + full.waitMs; ; await sleep(full.pollMs)) {
      if (this.#failure === undefined) this.#commit();
      await this.#threadCommit;
      if (this.#failure !== undefined) throw this.#failure;
      if (!this.#isFull) return;
      if (performance.now() > untilMs) throw this.#fullError();
    }
  }

  async frozen(): Promise<FrozenState> {
    await this.#allCommitted();
    return this.#stored.freeze();
  }

  /** Converts the store to data format 2, which has no sorted runs. Nothing else may use it in the meantime. */
  async dissolveRuns(): Promise<void> {
    await this.#allCommitted();
    try {
      dissolveRuns(this.#database);
    } catch (error) {
      throw this.#recordFailure(error);
    }
    // Its caches describe the runs, and the direct entries beside them.
    this.#stored = new StoredEntries(this.#database);
    await this.flushed();
  }

  /** Resolves once everything written so far is committed to LMDB. Throws the failure if there was one. */
  async #allCommitted(): Promise<void> {
    do {
      await this.#threadCommit;
      await this.#commitOnceThereIsRoom();
    } while (this.#threadCommit !== undefined || this.#pending.size > 0);
  }

  async close(): Promise<void> {
    try {
      const wasIntact = this.#failure === undefined;
      await this.#threadCommit;
      // On a full disk the rest is dropped, as by a crash.
      if (wasIntact && this.#hasRoom()) await this.#allCommitted();
    } finally {
      this.#isClosed = true;
      this.#failure ??= this.#isFull ? this.#fullError() : undefined;
      clearTimeout(this.#timer);
      await this.#writer.end();
      await this.#database.lmdb.close();
    }
  }
}
