// The index of a scanned directory: its Merkle tree, with the size, times and inode of each file.
//
// The file has a header, and then one JSON record for each part of a directory, children before their parents. A part
// is a subtrie of the directory in a tree (`core/mirror/tree/directory-node.ts`), and has the same digest. A directory
// of up to `blockEntriesMax` names is one block of rows. A larger one is a fork into sixteen parts.

import type { Stats } from "node:fs";
import { BoundedMap, type Digest, isDigest } from "../../../core/base/index.ts";
import { sha256Text } from "../../../core/crypto/index.ts";
import { type Entry, type Leaf, nibble } from "../../../core/mirror/index.ts";
import type { Extent, ScratchFile } from "../local/index.ts";

/** Most rows of one record. */
export const blockEntriesMax = 256;
/** Longer than a full block with the longest names and link targets, bytes. */
const recordBytesMax = 8 * 1024 * 1024;
/** Records that a search for paths keeps in memory. */
const foundRecordsMax = 256;
const headerBytes = 256;
/** Versions up to 4 are the JSON files of `ScanCache`. */
const version = 5;
/** Milliseconds. File systems have coarse clocks: a file modified this shortly before it was read is read again. */
const settledMs = 2000;

/** The record of a part, with its digest and its number of entries. The count is 0 if the part was not finished. */
export interface Subtrie extends Extent {
  readonly root: Digest;
  readonly count: number;
}

/** Name, size, mtime, ctime (milliseconds), inode, 1 if executable, digest, and the digest of the chunk list. */
export type FileRow = readonly [string, number, number, number, number, 0 | 1, Digest, Digest?];
/** A file, a link with its target, or a subdirectory. */
export type Row = FileRow | readonly [string, string] | readonly [string, Subtrie];

/** The entries whose hashed names share their first `depth` digits. */
export interface Block {
  readonly depth: number;
  readonly rows: readonly Row[];
}
export type IndexRecord = Block | { readonly children: readonly (Subtrie | null)[] };

/** Returns the row of a leaf. `stat` is from `atMs`, before the file was read. */
export function rowOf(
  name: string,
  leaf: Leaf,
  { stat, atMs }: { stat: Stats; atMs: number },
): Row {
  if (leaf.kind === "link") return [name, leaf.target];
  const { size, executable, digest, chunks } = leaf;
  const isSettled = Math.max(stat.mtimeMs, stat.ctimeMs) + settledMs < atMs;
  // No file has this time, so the next scan reads the file again.
  const ctimeMs = isSettled ? stat.ctimeMs : -1;
  const row = [name, size, stat.mtimeMs, ctimeMs, stat.ino, executable ? 1 : 0, digest] as const;
  return chunks === undefined ? row : [...row, chunks];
}

/** Returns the row of a leaf that is not on the disk: the `earlier` one, if that has the same leaf. */
export function rowWithoutFile(name: string, leaf: Leaf, earlier: Row | undefined): Row {
  if (leaf.kind === "link") return [name, leaf.target];
  const { size, executable, digest, chunks } = leaf;
  const bit = executable ? 1 : 0;
  if (earlier?.[1] === size && earlier[5] === bit && earlier[6] === digest && earlier[7] === chunks)
    return earlier;
  const row = [name, size, 0, -1, 0, bit, digest] as const;
  return chunks === undefined ? row : [...row, chunks];
}

/** Whether a row still describes a file. As in `git` and `rsync`, size, times and inode tell. */
export function isCurrent(row: Row, stat: Stats): row is FileRow {
  return (
    row.length > 2 &&
    row[1] === stat.size &&
    row[2] === stat.mtimeMs &&
    row[3] === stat.ctimeMs &&
    row[4] === stat.ino &&
    stat.isFile()
  );
}

/** Returns what a row stands for in a tree. The entry of a directory is also its {@link Subtrie}. */
export function entryOf(row: Row): Entry {
  if (row.length === 2) {
    const [, value] = row;
    return typeof value === "string"
      ? { kind: "link", target: value }
      : { kind: "directory", ...value };
  }
  return leafOf(row);
}

/** Returns the file that a row stands for. */
export function leafOf([, size, , , , isExecutable, digest, chunks]: FileRow): Leaf {
  const leaf = { kind: "file", digest, size, executable: isExecutable === 1 } as const;
  return chunks === undefined ? leaf : { ...leaf, chunks };
}

/** Returns the subdirectory that a row stands for, if any. */
export function subtrieOf(row: Row | undefined): Subtrie | undefined {
  return typeof row?.[1] === "object" ? row[1] : undefined;
}

/** Reads and writes the records of an index. A damaged record counts as missing. */
export class ScanIndex {
  readonly file: ScratchFile;
  #top: Subtrie | undefined;

  private constructor(file: ScratchFile, top: Subtrie | undefined) {
    this.file = file;
    this.#top = top;
  }

  /** Starts an index in an empty file. */
  static create(file: ScratchFile): ScanIndex {
    file.append(Buffer.alloc(headerBytes, " "));
    return new ScanIndex(file, undefined);
  }

  /** Opens a saved index. One of an unknown version is empty. */
  static open(file: ScratchFile): ScanIndex {
    const header = parse(file.read({ at: 0, bytes: headerBytes }));
    const { top } = header;
    const isValid = header["version"] === version && isSubtrie(top, Number.MAX_SAFE_INTEGER);
    return new ScanIndex(file, isValid ? top : undefined);
  }

  /** The scanned directory; `undefined` if it has no files. */
  get top(): Subtrie | undefined {
    return this.#top;
  }

  /** Saves the records so far, with `top` as the scanned directory. */
  save(top: Subtrie | undefined): void {
    this.file.setHeader(Buffer.from(JSON.stringify({ version, top }).padEnd(headerBytes)));
    this.#top = top;
  }

  append(record: IndexRecord): Extent {
    return this.file.append(Buffer.from(JSON.stringify(record)));
  }

  /** Returns a record, and its bytes. */
  read(extent: Extent): { readonly record: IndexRecord; readonly bytes: Uint8Array } | undefined {
    const bytes = this.file.read(extent);
    const { depth, rows, children } = parse(bytes);
    if (typeof depth === "number" && Array.isArray(rows))
      return rows.every((row) => isRow(row, extent.at))
        ? { record: { depth, rows }, bytes }
        : undefined;
    const isFork =
      Array.isArray(children) &&
      children.length === 16 &&
      children.every((child) => child === null || isSubtrie(child, extent.at));
    return isFork ? { record: { children }, bytes } : undefined;
  }

  /** Yields the rows of a part. */
  *rows(record: IndexRecord | undefined): Generator<Row> {
    if (record === undefined) return;
    if ("rows" in record) yield* record.rows;
    else
      for (const child of record.children)
        if (child !== null) yield* this.rows(this.read(child)?.record);
  }

  /** Returns a function that finds the entry at a path. It is quick for paths that are close to one another. */
  finder(): (path: string) => Entry | undefined {
    const records = new BoundedMap<number, IndexRecord | undefined>(foundRecordsMax, "all");
    const find = (
      part: Subtrie | null | undefined,
      name: string,
      depth: number,
    ): Row | undefined => {
      if (!part) return undefined;
      const record = records.get(part.at) ?? this.read(part)?.record;
      records.set(part.at, record);
      if (record === undefined || "rows" in record)
        return record?.rows.find((row) => row[0] === name);
      return find(record.children[nibble(sha256Text(name), depth)], name, depth + 1);
    };
    return (path) => {
      let row: Row | undefined = this.#top && ["", this.#top];
      for (const name of path.split("/")) row = find(subtrieOf(row), name, 0);
      return row && entryOf(row);
    };
  }
}

/** Returns an empty object for damaged bytes. */
function parse(bytes: Buffer): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(bytes.toString()) ?? {};
  } catch {
    return {};
  }
}

const isNatural = (value: unknown): value is number =>
  Number.isSafeInteger(value) && (value as number) >= 0;

/** A record refers only to those before `end`, its own offset, so no damage makes a cycle. */
function isSubtrie(value: unknown, end: number): value is Subtrie {
  const { at, bytes, root, count } = (value ?? {}) as Record<string, unknown>;
  const isInside =
    isNatural(at) && isNatural(bytes) && bytes <= recordBytesMax && at + bytes <= end;
  return isInside && isDigest(root) && isNatural(count);
}

function isRow(row: unknown, end: number): row is Row {
  if (!Array.isArray(row) || typeof row[0] !== "string") return false;
  if (row.length === 2) return typeof row[1] === "string" || isSubtrie(row[1], end);
  return isNatural(row[1]) && isDigest(row[6]) && (row.length === 7 || isDigest(row[7]));
}
