// The index of a local copy: the listings of the tree that it was last compared with, and the stamps of its files.
// Each line is a CRC-32 and a `Part`, sorted by prefix. It is only a cache, and a reader takes damage as its end.

import { randomUUID } from "node:crypto";
import {
  closeSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { crc32 } from "node:zlib";
import { compareText, type Digest } from "../../../core/base/index.ts";
import { copyName } from "./copy-record.ts";
import { LineWriter, readLines, readPieces } from "./line-file.ts";
import { type Item, itemOf, type Listing, type Part } from "./listing.ts";

/** Milliseconds. File systems have coarse clocks: a file modified this shortly before the save is read again. */
const settleMs = 2000;
const sumLength = 8;

const sumOf = (json: string | Uint8Array): string =>
  crc32(json).toString(16).padStart(sumLength, "0");

/** Returns the saved listing at a prefix, if there is one. Each call must have a later prefix than the one before. */
export type FindListing = (prefix: string) => Listing | undefined;

/** The index of one copy, as it was when it was opened. */
export class CopyIndex {
  readonly #file: string;
  /** The cache of digests that earlier versions wrote instead. */
  readonly #formerFile: string;
  readonly #fd: number | undefined;

  /** Opens the index of an existing directory below `caches`. If there is none, it is empty. */
  constructor(caches: string, directory: string) {
    const name = copyName(directory);
    this.#file = join(caches, `index-${name}.v1`);
    this.#formerFile = join(caches, `scan-${name}.json`);
    this.#fd = attempt(() => openSync(this.#file, "r"));
  }

  /** The directory of a tree that the listings describe. */
  get root(): Digest | undefined {
    return this.cursor()("")?.root;
  }

  /** Starts to read the listings from the beginning. */
  cursor(): FindListing {
    if (this.#fd === undefined) return () => undefined;
    const listings = readListings(this.#fd);
    const read = (): Listing | undefined => attempt(() => listings.next().value);
    let next = read();
    return (prefix) => {
      while (next !== undefined && compareText(next.prefix, prefix) < 0) next = read();
      return next?.prefix === prefix ? next : undefined;
    };
  }

  /** Starts a new index, which replaces this one when it is complete. */
  rewrite(): IndexWriter {
    attempt(() => rmSync(this.#formerFile, { force: true }));
    attempt(() => removeAbandoned(this.#file));
    return new IndexWriter(this.#file, this.#fd);
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd);
  }
}

function* readListings(fd: number): Generator<Listing, undefined> {
  const settledMs = fstatSync(fd).mtimeMs - settleMs;
  let items: Item[] = [];
  let start = 0;
  let end = 0;
  let lastPrefix = "";
  for (const line of readLines(fd)) {
    const json = line.subarray(sumLength);
    if (line.toString("latin1", 0, sumLength) !== sumOf(json)) return;
    const [prefix, root, count, rows] = JSON.parse(json.toString()) as Part;
    // A whole line is lost.
    if (items.length > 0 && prefix !== lastPrefix) return;
    lastPrefix = prefix;
    for (const row of rows) items.push(itemOf(row, settledMs));
    end += line.length + 1;
    if (items.length < count) continue;
    yield { prefix, root, items, span: [start, end] };
    [items, start] = [[], end];
  }
}

/** Writes a new index. It ignores failures and does not sync: without an index, the next run only takes longer. */
export class IndexWriter {
  readonly #file: string;
  readonly #temporary: string;
  readonly #earlier: number | undefined;
  #output: { readonly fd: number; readonly lines: LineWriter } | undefined;

  /** `earlier` is the descriptor of the index that it replaces. */
  constructor(file: string, earlier: number | undefined) {
    this.#file = file;
    this.#temporary = `${file}.${randomUUID()}.tmp`;
    this.#earlier = earlier;
    this.#output = attempt(() => {
      mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
      const fd = openSync(this.#temporary, "wx", 0o600);
      return { fd, lines: new LineWriter(fd) };
    });
  }

  add(part: Part): void {
    const json = JSON.stringify(part);
    this.#write((lines) => lines.add(sumOf(json) + json));
  }

  /** Copies listings from the earlier index. */
  keep([start, end]: readonly [number, number]): void {
    this.#write((lines) => {
      if (this.#earlier === undefined) return;
      for (const piece of readPieces(this.#earlier, start, end)) lines.addBytes(piece);
    });
  }

  /** Replaces the earlier index. */
  commit(): void {
    this.#write((lines) => {
      lines.flush();
      renameSync(this.#temporary, this.#file);
    });
  }

  /** Discards the new index, unless it is committed. */
  close(): void {
    const output = this.#output;
    this.#output = undefined;
    if (output === undefined) return;
    attempt(() => closeSync(output.fd));
    attempt(() => rmSync(this.#temporary, { force: true }));
  }

  #write(work: (lines: LineWriter) => void): void {
    try {
      if (this.#output !== undefined) work(this.#output.lines);
    } catch {
      this.close();
    }
  }
}

/** Removes the unfinished indexes of runs that were killed. No other run owns the directory now. */
function removeAbandoned(file: string): void {
  for (const name of readdirSync(dirname(file)))
    if (name.startsWith(basename(file)) && name.endsWith(".tmp")) rmSync(join(dirname(file), name));
}

function attempt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch {
    return undefined;
  }
}

/** Whether an earlier run has copied a directory of a tree into an existing directory. */
export function isKnownCopy(caches: string | undefined, directory: string): boolean {
  if (caches === undefined) return false;
  const index = new CopyIndex(caches, directory);
  const { root } = index;
  index.close();
  return root !== undefined;
}
