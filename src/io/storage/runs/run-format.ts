import { readBigEndian } from "../../../core/base/index.ts";
import { SortedTable } from "./sorted-table.ts";

// A run is an immutable sequence of entries in key order. It is a tree of pages with three levels: the root names
// sections, a section has a filter and names blocks, and a block has entries. Each name is a page id under a separator,
// a key that is above all keys of the previous page and at most the first key of this one.

/** Length of a page id, in bytes. */
export const pageIdBytes = 6;
/** Length of the number that precedes the filter of a section, in bytes. */
export const filterLengthBytes = 4;
/** Id of the page that holds the {@link Manifest}. */
export const manifestId = 0;

/** Returns a page by its id. Throws STORAGE_STATE_CORRUPT if it is missing or damaged. */
export type ReadPage = (id: number) => Buffer;

/** The pages of a write transaction. */
export interface Pages {
  readonly read: ReadPage;
  put(id: number, bytes: Uint8Array): void;
  remove(id: number): void;
}

/** A run: the id of its root page, and its totals. */
export interface Run {
  readonly root: number;
  readonly bytes: number;
  /** Number of entries, with the tombstones. */
  readonly entries: number;
  readonly tombstones: number;
}

/** A merge of adjacent runs that continues in later transactions. Readers use its inputs until it ends. */
export interface Merge {
  /** The roots of its inputs. */
  readonly inputs: readonly number[];
  /** The first key that is not merged yet. */
  readonly from: string;
  readonly output?: Run | undefined;
}

/** The runs of a key space, oldest first, and their unfinished merges. */
export interface Space {
  readonly runs: readonly Run[];
  readonly merges: readonly Merge[];
}

/** Describes all runs of a store. */
export interface Manifest {
  /** The next page id. Ids only grow, so new pages are adjacent in the B-tree, and a cached page is never stale. */
  readonly nextId: number;
  /** Each key space by its letter. */
  readonly spaces: Readonly<Record<string, Space>>;
  /** Runs that a merge replaced, and the number of their sections that are removed already. */
  readonly obsolete: readonly { readonly root: number; readonly removed: number }[];
}

/** Returns the letter of a key's space; "" if it has none. */
export function spaceOf(key: string): string {
  return key.charAt(1) === "/" ? key.charAt(0) : "";
}

/** Returns the page id that an entry of a root or a section holds. */
export function childId(table: SortedTable, index: number): number {
  return readBigEndian(table.value(index) ?? new Uint8Array(0));
}

/** A decoded section. */
export interface Section {
  readonly filter: Uint8Array;
  readonly blocks: SortedTable;
  readonly bytes: number;
}

export function decodeSection(page: Buffer): Section {
  const end = filterLengthBytes + page.readUInt32BE(0);
  const blocks = new SortedTable(page.subarray(end));
  return { filter: page.subarray(filterLengthBytes, end), blocks, bytes: page.length };
}
