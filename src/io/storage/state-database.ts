import { open, type RootDatabase, type Transaction } from "lmdb";
import { rebuildWarning, StorageError } from "../ports/index.ts";
import { crc32 } from "./crc32.ts";
import { type Manifest, manifestId, type Pages } from "./runs/run-format.ts";
import type { KeyRange } from "./runs/run-reader.ts";

/** A text key is that of a direct entry. A number is the id of a page of a run; numbers sort before all texts. */
type DatabaseKey = string | number;

/** A message with entries for the worker thread that writes them. */
export interface EntryBatch {
  readonly keys: readonly string[];
  /** Length of each value in bytes; `undefined` removes the key. */
  readonly sizes: readonly (number | undefined)[];
  /** All values, concatenated. */
  readonly bytes: Uint8Array;
}

/** Selects a snapshot to read from. By default, a read sees the running write transaction or the newest commit. */
export interface ReadOptions {
  readonly transaction?: Transaction;
}

/** The range of the keys of all pages. */
export const pageIds: Readonly<Record<"start" | "end", number>> = {
  start: manifestId,
  end: Number.MAX_SAFE_INTEGER,
};

const checksumBytes = 4;
/**
 * Address space, not memory. The library maps the file anew when it outgrows that, and keeps the old mapping, whose
 * pages then count twice as resident.
 */
const firstMapBytes = 2 ** 32;

/** CRC-32 of key and value. It protects against bit rot, not against forgery. */
function entryChecksum(key: DatabaseKey, value: Uint8Array): number {
  return crc32(value, typeof key === "string" ? crc32(key) : key >>> 0);
}

/** An LMDB database in which each value begins with a checksum. Reads throw STORAGE_STATE_CORRUPT. */
export class StateDatabase {
  readonly lmdb: RootDatabase<Buffer, DatabaseKey>;
  readonly #directory: string;

  /** Opens the database in a directory, or creates it. */
  constructor(directory: string) {
    this.#directory = directory;
    const options = { encoding: "binary", compression: false, noSubdir: false } as const;
    this.lmdb = open({ path: directory, mapSize: firstMapBytes, ...options });
  }

  get(key: DatabaseKey, options?: ReadOptions): Buffer | undefined {
    const stored = this.lmdb.get(key, options);
    return stored === undefined ? undefined : this.#verify(key, stored);
  }

  /** Returns a page without copying it. The next read of any database overwrites the bytes. */
  borrowPage(id: number): Buffer {
    const shared = this.lmdb.getBinaryFast(id) ?? this.#fail(id);
    // Only `length` gives the size of the value: the buffer itself is larger.
    return this.#verify(id, Buffer.from(shared.buffer, shared.byteOffset, shared.length));
  }

  /**
   * Runs `work` in one transaction, possibly twice. The library caches its list of free pages, and refuses a commit
   * that uses up the cached list and then returns a page to it. The refusal writes nothing, and drops the cache.
   */
  transact<T>(work: () => T): T {
    try {
      return this.lmdb.transactionSync(work);
    } catch (error) {
      if (!String(error).includes("MDB_BAD_TXN")) throw error;
      return this.lmdb.transactionSync(work);
    }
  }

  /** Writes an entry, or removes it if the value is `undefined`. Call it within a transaction. */
  put(key: DatabaseKey, value: Uint8Array | undefined): void {
    if (value === undefined) return void this.lmdb.remove(key);
    const bytes = Buffer.allocUnsafe(checksumBytes + value.length);
    bytes.writeUInt32BE(entryChecksum(key, value), 0);
    bytes.set(value, checksumBytes);
    void this.lmdb.put(key, bytes);
  }

  /** Yields the direct entries of a range. */
  *range(
    { start, end, reverse = false }: KeyRange,
    options?: ReadOptions,
  ): Generator<readonly [string, Uint8Array]> {
    // In reverse, LMDB begins at `end` itself, which is not part of the range.
    const from = reverse ? { start: end, reverse } : { start };
    for (const { key, value } of this.lmdb.getRange({ ...from, ...options })) {
      if (reverse ? key === end : typeof key === "number") continue;
      if (typeof key !== "string" || key >= end || key < start) return;
      yield [key, this.#verify(key, value)];
    }
  }

  /** Returns the manifest of the runs; `undefined` if the store has only direct entries. */
  manifest(options?: ReadOptions): Manifest | undefined {
    const page = this.get(manifestId, options);
    if (page !== undefined) return JSON.parse(page.toString()) as Manifest;
    // Without this check, a lost manifest would hide every run, and the next commit would overwrite their pages.
    const [orphan] = this.lmdb.getKeys({ ...pageIds, limit: 1, ...options });
    return orphan === undefined ? undefined : this.#fail(manifestId);
  }

  pages(options?: ReadOptions): Pages {
    return {
      read: (id) => this.get(id, options) ?? this.#fail(id),
      put: (id, bytes) => this.put(id, bytes),
      remove: (id) => this.put(id, undefined),
    };
  }

  #verify(key: DatabaseKey, stored: Buffer): Buffer {
    const value = stored.subarray(checksumBytes);
    const isValid =
      stored.length >= checksumBytes && stored.readUInt32BE(0) === entryChecksum(key, value);
    return isValid ? value : this.#fail(key);
  }

  #fail(key: DatabaseKey): never {
    throw new StorageError(
      "STORAGE_STATE_CORRUPT",
      `the state store ${this.#directory} is damaged at key ${key}; move the directory away, and the host will rebuild it; ${rebuildWarning}`,
    );
  }
}
