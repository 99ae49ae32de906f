import { crc32 } from "node:zlib";
import { open, type RootDatabase } from "lmdb";

/** An LMDB database. Each stored value begins with a checksum. */
export type StateDatabase = RootDatabase<Buffer, string>;

/** A message with entries for the worker thread that writes them. */
export interface EntryBatch {
  readonly keys: readonly string[];
  /** Length of each value in bytes; `undefined` removes the key. */
  readonly sizes: readonly (number | undefined)[];
  /** All values, concatenated. */
  readonly bytes: Uint8Array;
}

/** Opens the database in a directory, or creates it. */
export function openDatabase(directory: string): StateDatabase {
  return open<Buffer, string>({
    path: directory,
    encoding: "binary",
    compression: false,
    noSubdir: false,
  });
}

const checksumBytes = 4;

/** CRC-32 of key and value. It protects against bit rot, not against forgery. */
function entryChecksum(key: string, value: Uint8Array): number {
  return crc32(value, crc32(key));
}

/** Writes an entry, or removes it if the value is `undefined`. Call it within a transaction. */
export function putEntry(
  database: StateDatabase,
  key: string,
  value: Uint8Array | undefined,
): void {
  if (value === undefined) return void database.remove(key);
  const bytes = Buffer.allocUnsafe(checksumBytes + value.length);
  bytes.writeUInt32BE(entryChecksum(key, value), 0);
  bytes.set(value, checksumBytes);
  void database.put(key, bytes);
}

/** Returns the value of a stored entry; `undefined` if its checksum is wrong. */
export function checkedValue(key: string, stored: Buffer): Buffer | undefined {
  const value = stored.subarray(checksumBytes);
  const isValid =
    stored.length >= checksumBytes && stored.readUInt32BE(0) === entryChecksum(key, value);
  return isValid ? value : undefined;
}
