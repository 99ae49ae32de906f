// The entries of one directory of a local copy, and their compact form in files.

import type { Stats } from "node:fs";
import type { Digest } from "../../../core/base/index.ts";
import type { NamedEntry } from "../../../core/mirror/index.ts";

/** With its size, these tell whether a file has changed: mtime and ctime in milliseconds, and the inode. */
export type Stamp = readonly [number, number, number];

/** An entry of a tree. A file has a stamp if the local file with that stamp was seen to have its content. */
export interface Item extends NamedEntry {
  readonly stamp: Stamp | undefined;
}

/** A directory of a tree. */
export interface Listing {
  /** Its path with a final slash; empty for the top one. */
  readonly prefix: string;
  readonly root: Digest;
  readonly items: readonly Item[];
  /** The range of bytes in the copy's index that holds this listing, if it comes from there. */
  readonly span?: readonly [number, number];
}

type Row =
  | readonly [name: string, target: string]
  | readonly [name: string, root: Digest, count: number]
  | readonly [
      name: string,
      digest: Digest,
      size: number,
      executable: 0 | 1,
      chunks: Digest | 0,
      stamp: Stamp | 0,
    ];

/** Some entries of a listing, as JSON. `count` is the number of entries in all its parts. */
export type Part = readonly [prefix: string, root: Digest, count: number, rows: readonly Row[]];

/** A spool keeps about a thousand parts in memory. */
const partRowsMax = 32;

/** Returns the stamp of a local file. */
export function stampOf({ mtimeMs, ctimeMs, ino }: Stats): Stamp {
  return [mtimeMs, ctimeMs, ino];
}

/** Splits a listing into parts of bounded size. */
export function* partsOf({ prefix, root, items }: Listing): Generator<Part> {
  for (let at = 0; at < items.length; at += partRowsMax)
    yield [prefix, root, items.length, items.slice(at, at + partRowsMax).map(rowOf)];
}

/** Returns the compact form of an item. */
export function rowOf({ name, entry, stamp }: Item): Row {
  if (entry.kind === "link") return [name, entry.target];
  if (entry.kind === "directory") return [name, entry.root, entry.count];
  return [name, entry.digest, entry.size, entry.executable ? 1 : 0, entry.chunks ?? 0, stamp ?? 0];
}

/** Inverse of {@link rowOf}. It drops a stamp whose times are not before `settledMs`. */
export function itemOf(row: Row, settledMs: number = Number.POSITIVE_INFINITY): Item {
  const name = row[0];
  if (row.length === 2) return { name, entry: { kind: "link", target: row[1] }, stamp: undefined };
  if (row.length === 3)
    return { name, entry: { kind: "directory", root: row[1], count: row[2] }, stamp: undefined };
  const file = { kind: "file", digest: row[1], size: row[2], executable: row[3] === 1 } as const;
  const stamp = row[5];
  const isSettled = stamp !== 0 && Math.max(stamp[0], stamp[1]) < settledMs;
  return {
    name,
    entry: row[4] === 0 ? file : { ...file, chunks: row[4] },
    stamp: isSettled ? stamp : undefined,
  };
}
