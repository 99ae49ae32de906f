import { mkdir } from "node:fs/promises";
import { Overlay } from "../../core/base/index.ts";
import {
  type FrozenState,
  rebuildWarning,
  type StateStore,
  type StateValue,
  StorageError,
} from "../ports/index.ts";
import { checkedValue, openDatabase, putEntry, type StateDatabase } from "./state-database.ts";
import { WritingThread } from "./state-thread.ts";

type Entries = Overlay<StateValue>;

function bytesOf(value: StateValue): Uint8Array | undefined {
  return typeof value === "function" ? value() : value;
}

function* valuesOf(entries: Entries): Iterable<readonly [string, Uint8Array | undefined]> {
  for (const [key, value] of entries.entries()) yield [key, bytesOf(value)];
}

/** Opens the state store in a directory, or creates it. Throws STORAGE_STATE_CORRUPT. */
export async function openStateStore(directory: string): Promise<LmdbStateStore> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  try {
    return new LmdbStateStore(directory, openDatabase(directory));
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new StorageError(
      "STORAGE_STATE_CORRUPT",
      `cannot open the state store ${directory}: ${reason}`,
      { cause: error },
    );
  }
}

/** Most entries that the main thread writes in one transaction (about 15 ms). A separate thread writes larger ones. */
const inlineMax = 4096;
/**
 * Commits of more than `entries` that follow one another form a run. The main thread writes the `first` ones. If the run
 * goes on, the other thread is worth starting.
 */
const run = { entries: 512, first: 2 };
/** Time until waiting entries are committed, milliseconds. */
const waitingMs = 1000;

/**
 * A state store in LMDB. Written entries are visible at once, and reach LMDB up to a second later, many in one
 * transaction: a transaction costs more than most writes, and after a crash the log restores the state. A separate
 * thread commits what would block the event loop. Until then these entries are read from memory.
 */
export class LmdbStateStore implements StateStore {
  readonly #directory: string;
  readonly #database: StateDatabase;
  readonly #writer: WritingThread;
  /**
   * Entries for the next transaction. Bound: `inlineMax` (4096) entries or one second; while a thread writes, whatever
   * is executed meanwhile.
   */
  #waiting: Entries = new Overlay();
  /** Entries that a thread is committing. Bound: the batch that a thread writes; emptied once it is durable. */
  #written: Entries = new Overlay();
  #thread: Promise<void> | undefined;
  #timer: NodeJS.Timeout | undefined;
  #failure: StorageError | undefined;
  /** Commits in a row that had more than `run.entries`. */
  #inRun = 0;

  constructor(directory: string, database: StateDatabase) {
    this.#directory = directory;
    this.#database = database;
    this.#writer = new WritingThread(directory);
  }

  get(key: string): Uint8Array | undefined {
    const unwritten = this.#waiting.layerWith(key) ?? this.#written.layerWith(key);
    if (unwritten !== undefined) return bytesOf(unwritten.get(key));
    const stored = this.#database.get(key);
    return stored === undefined ? undefined : this.#checked(key, stored);
  }

  write(...parts: readonly Iterable<readonly [string, StateValue]>[]): void {
    if (this.#failure !== undefined) throw this.#failure;
    for (const entries of parts) this.#waiting.add(entries);
    this.#commitInTime();
  }

  /** Commits many entries now, and few later: more may follow, and then they all go to the thread. */
  #commitInTime(): void {
    if (this.#waiting.size > inlineMax) this.#commit();
    else if (this.#waiting.size > 0)
      this.#timer ??= setTimeout(() => this.#commitLater(), waitingMs);
  }

  /** Commits outside of a call. The next write throws a failure. */
  #commitLater(): void {
    try {
      this.#commit(this.#inRun < run.first ? inlineMax : run.entries);
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
    }
  }

  /** Commits all waiting entries in one transaction, unless a thread is committing. Then it follows afterwards. */
  #commit(hereMax = inlineMax): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#thread !== undefined || this.#waiting.size === 0) return;
    this.#inRun = this.#waiting.size > run.entries ? this.#inRun + 1 : 0;
    if (this.#waiting.size > hereMax) this.#commitInThread();
    else this.#commitInline();
  }

  #commitInline(): void {
    try {
      this.#database.transactionSync(() => {
        for (const [key, value] of valuesOf(this.#waiting)) putEntry(this.#database, key, value);
      });
      this.#waiting.clear();
    } catch (error) {
      throw this.#failed(error);
    }
  }

  #commitInThread(): void {
    this.#written = this.#waiting;
    this.#waiting = new Overlay();
    this.#thread = this.#writer
      .write(valuesOf(this.#written))
      .then(
        () => {
          // Reads of this thread would go on in the state from before the commit.
          this.#database.resetReadTxn();
          this.#written = new Overlay();
        },
        (error) => void this.#failed(error),
      )
      .finally(() => {
        this.#thread = undefined;
        if (this.#failure === undefined) this.#commitInTime();
      });
  }

  #failed(error: unknown): StorageError {
    const reason = error instanceof Error ? error.message : String(error);
    this.#failure = new StorageError(
      "STORAGE_WRITE_FAILED",
      `cannot write ${this.#directory}: ${reason}`,
      { cause: error },
    );
    return this.#failure;
  }

  *range(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
    readonly limit?: number;
  }): Iterable<readonly [string, Uint8Array]> {
    const { limit = Number.POSITIVE_INFINITY } = range;
    let given = 0;
    for (const [key, value] of this.#merged(range)) {
      if (given >= limit) return;
      const bytes = bytesOf(value);
      if (bytes === undefined) continue;
      given++;
      yield [key, bytes];
    }
  }

  keys({ start, end }: { readonly start: string; readonly end: string }): readonly string[] {
    const keys = new Set(this.#database.getKeys({ start, end }));
    for (const [key, value] of this.#unwritten({ start, end }))
      if (bytesOf(value) === undefined) keys.delete(key);
      else keys.add(key);
    return [...keys].sort();
  }

  /** Merges stored and uncommitted entries in key order. The latter win; a removed key has the value `undefined`. */
  *#merged(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
  }): Iterable<readonly [string, StateValue]> {
    const sign = range.reverse === true ? -1 : 1;
    const fresh = this.#unwritten(range).sort(([a], [b]) => (a < b ? -sign : sign));
    let next = 0;
    for (const entry of this.#stored(range)) {
      const [key] = entry;
      for (; next < fresh.length; next++) {
        const own = fresh[next];
        if (own === undefined || own[0] === key || own[0] < key !== sign > 0) break;
        yield own;
      }
      if (fresh[next]?.[0] === key) continue;
      yield entry;
    }
    yield* fresh.slice(next);
  }

  #unwritten({ start, end }: { start: string; end: string }): (readonly [string, StateValue])[] {
    const found = this.#written.between(start, end);
    for (const [key, value] of this.#waiting.between(start, end)) found.set(key, value);
    return [...found];
  }

  *#stored(range: {
    readonly start: string;
    readonly end: string;
    readonly reverse?: boolean;
  }): Iterable<readonly [string, Uint8Array]> {
    const { start, end, reverse = false } = range;
    // In reverse, LMDB begins at `end` itself, which is not part of the range.
    for (const { key, value } of this.#database.getRange(
      reverse ? { start: end, reverse } : { start },
    )) {
      if (key >= end && reverse) continue;
      if (key >= end || key < start) return;
      yield [key, this.#checked(key, value)];
    }
  }

  async flushed(): Promise<void> {
    await this.#allCommitted();
    await this.#database.flushed;
  }

  async frozen(): Promise<FrozenState> {
    await this.#allCommitted();
    const transaction = this.#database.useReadTransaction();
    const database = this.#database;
    const checked = (key: string, value: Buffer): Uint8Array => this.#checked(key, value);
    return {
      *range({ start, end }) {
        for (const { key, value } of database.getRange({ start, end, transaction }))
          yield [key, checked(key, value)];
      },
      close: () => transaction.done(),
    };
  }

  /** Resolves once everything written so far is committed to LMDB. Throws the failure if there was one. */
  async #allCommitted(): Promise<void> {
    do {
      await this.#thread;
      if (this.#failure !== undefined) throw this.#failure;
      this.#commit();
    } while (this.#thread !== undefined);
  }

  async close(): Promise<void> {
    try {
      if (this.#failure === undefined) await this.#allCommitted();
    } finally {
      clearTimeout(this.#timer);
      await this.#writer.end();
      await this.#database.close();
    }
  }

  #checked(key: string, stored: Buffer): Uint8Array {
    const value = checkedValue(key, stored);
    if (value !== undefined) return value;
    throw new StorageError(
      "STORAGE_STATE_CORRUPT",
      `the state store ${this.#directory} is damaged at key ${key}; move the directory away, and the host will rebuild it; ${rebuildWarning}`,
    );
  }
}
