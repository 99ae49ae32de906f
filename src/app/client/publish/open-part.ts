import { type Digest, limits } from "../../../core/base/index.ts";
import { DirectoryStore } from "../../../core/mirror/index.ts";
import {
  type Block,
  entryOf,
  type IndexRecord,
  type Row,
  type ScanIndex,
  type Subtrie,
  subtrieOf,
} from "./scan-index.ts";

/** Computes digests, and keeps no node. */
const hasher = new DirectoryStore(
  () => undefined,
  () => undefined,
);
const unfinished = { root: "0".repeat(64) as Digest, count: 0 };

/** The same part in an earlier index. */
export interface EarlierBlock {
  /** Bound: `blockEntriesMax`. */
  readonly rows: ReadonlyMap<string, Row>;
  /** Present if the earlier part was one finished block at the same depth. */
  readonly whole: { readonly subtrie: Subtrie; readonly bytes: Uint8Array } | undefined;
}

/** A part of a directory while it is scanned. It writes its record once it no longer waits for a file or a part. */
export class OpenPart {
  readonly depth: number;
  readonly #index: ScanIndex;
  readonly #parent: OpenPart | undefined;
  /** The files and links of a block; `undefined` for a fork. */
  #rows: Row[] | undefined;
  /** Subdirectories by name, or the parts of a fork by digit. Bound: `blockEntriesMax`. */
  readonly #below = new Map<string | number, OpenPart>();
  /** Bound: one for each index file of the directory. */
  #earlier: readonly EarlierBlock[] = [];
  /** One for the walk itself, and one for each unfinished file and part. */
  #waiting = 1;
  #result: Subtrie | undefined;

  constructor(index: ScanIndex, parent?: OpenPart, depth = 0) {
    this.#index = index;
    this.#parent = parent;
    this.depth = depth;
  }

  /** Makes this part a block. */
  beginBlock(earlier: readonly EarlierBlock[]): void {
    this.#rows = [];
    this.#earlier = earlier;
  }

  add(row: Row): void {
    this.#rows?.push(row);
  }

  /** Opens the subdirectory with this name, or the part of a fork with this digit. */
  open(key: string | number): OpenPart {
    const part = new OpenPart(this.#index, this, typeof key === "number" ? this.depth + 1 : 0);
    this.#below.set(key, part);
    this.hold();
    return part;
  }

  hold(): void {
    this.#waiting++;
  }

  release(): void {
    if (this.#waiting === 1) {
      const record = this.#record();
      this.#result = "rows" in record ? this.#finishBlock(record) : this.#finishFork(record);
      this.#rows = undefined;
      this.#earlier = [];
      this.#below.clear();
    }
    if (--this.#waiting === 0) this.#parent?.release();
  }

  /** Returns the finished part, `undefined` if it is empty. Of an unfinished part, writes what is known so far. */
  save(): Subtrie | undefined {
    if (this.#waiting === 0) return this.#result;
    return { ...this.#index.append(this.#record()), ...unfinished };
  }

  #record(): IndexRecord {
    if (this.#rows === undefined)
      return { children: Array.from({ length: 16 }, (_, i) => this.#below.get(i)?.save() ?? null) };
    const rows = [...this.#rows];
    for (const [name, part] of this.#below) {
      const subtrie = part.save();
      if (subtrie !== undefined) rows.push([String(name), subtrie]);
    }
    return { depth: this.depth, rows };
  }

  #finishBlock(block: Block): Subtrie | undefined {
    const { rows } = block;
    if (rows.length === 0) return undefined;
    const same = this.#earlier.find(
      (old) =>
        old.whole?.subtrie.count === rows.length &&
        rows.every((row) => isSameRow(row, old.rows.get(row[0]))),
    )?.whole;
    // The rows of subdirectories hold offsets, which differ from file to file.
    const isCopy = same !== undefined && this.#below.size === 0;
    const extent = isCopy ? this.#index.file.append(same.bytes) : this.#index.append(block);
    return { ...extent, root: same?.subtrie.root ?? this.#digestOf(rows), count: rows.length };
  }

  #finishFork(fork: Exclude<IndexRecord, Block>): Subtrie | undefined {
    const count = fork.children.reduce((sum, child) => sum + (child?.count ?? 0), 0);
    // Omitted names and empty directories can leave so few entries that a tree has no inner node here.
    if (count <= limits.nodeEntriesMax)
      return this.#finishBlock({ depth: this.depth, rows: [...this.#index.rows(fork)] });
    return { ...this.#index.append(fork), root: hasher.joined(fork.children), count };
  }

  #digestOf(rows: readonly Row[]): Digest {
    return hasher.subtrie(
      rows.map((row) => ({ name: row[0], entry: entryOf(row) })),
      this.depth,
    );
  }
}

/** An unchanged file keeps its row object. */
function isSameRow(row: Row, old: Row | undefined): boolean {
  if (row.length > 2 || old === undefined) return row === old;
  const subtrie = subtrieOf(row);
  return subtrie === undefined ? row[1] === old[1] : subtrie.root === subtrieOf(old)?.root;
}
