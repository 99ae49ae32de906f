// Scans a directory into an index. Memory follows the depth of the tree and the names of one directory, not the number
// of files.

import type { Stats } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { sha256Text } from "../../../../core/crypto/index.ts";
import { type Leaf, nibble } from "../../../../core/mirror/index.ts";
import { HashPool } from "./hash-pool.ts";
import { type EarlierBlock, OpenPart } from "./open-part.ts";
import { readLeaf, scanConcurrency, statOf } from "./read-leaf.ts";
import type { ScanCache } from "./scan-cache.ts";
import type { ScanFiles } from "./scan-files.ts";
import {
  blockEntriesMax,
  isCurrent,
  type Row,
  rowOf,
  type ScanIndex,
  type Subtrie,
  subtrieOf,
} from "./scan-index.ts";
import { readNames, yieldIntervalMs } from "./walk-local.ts";

/** What a scan reports, and what it believes. */
export interface IndexOptions {
  /** Whether to read every file, even those that an earlier scan knows. */
  readonly isChecksum?: boolean;
  /** Milliseconds between two saves, which is the most work that a killed process loses. Default: 5 s. */
  readonly saveEveryMs?: number;
  /** Called with the number of files and links so far. */
  readonly onFile?: (done: number) => void;
  /** Called for each path that a tree cannot hold. */
  readonly onOmitted: (path: string, reason: string) => void;
  readonly onEmptyDirectory: (path: string) => void;
}

/**
 * Scans the directory `root`, a real path, into `files.current`, and returns its number of files and links. Reads only
 * the files that no earlier scan knows, and hashes only the directories that changed. Throws LocalTreeError.
 */
export async function indexDirectory(
  root: string,
  files: ScanFiles,
  options: IndexOptions,
): Promise<number> {
  const isCached = options.isChecksum !== true;
  const indices = isCached ? [...files.unfinished, files.previous] : [];
  const legacy = isCached ? await files.openLegacy(root) : undefined;
  const walk = new Walk(root, files.current, { ...options, legacy });
  await walk.run(indices.flatMap((index) => (index?.top ? [{ index, subtrie: index.top }] : [])));
  files.finish(walk);
  return walk.fileCount;
}

/** The part of an earlier index that has the names of the current part, and perhaps more. */
interface Earlier {
  readonly index: ScanIndex;
  readonly subtrie: Subtrie;
}

/** Where the walk is. */
interface Position {
  /** The path of the directory with a final slash; empty at the top. */
  readonly prefix: string;
  readonly part: OpenPart;
  readonly earlier: readonly Earlier[];
}

type WalkOptions = IndexOptions & { readonly legacy: ScanCache | undefined };

class Walk {
  fileCount = 0;
  hasReadFiles = false;
  readonly #root: string;
  readonly #index: ScanIndex;
  readonly #options: WalkOptions;
  readonly #top: OpenPart;
  readonly #pool = new HashPool();
  /** Large files that are being hashed, while the walk goes on. None rejects. Bound: `scanConcurrency`. */
  readonly #hashing = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  #isStopped = false;
  #yieldAtMs = 0;
  #savedMs = performance.now();

  constructor(root: string, index: ScanIndex, options: WalkOptions) {
    this.#root = root;
    this.#index = index;
    this.#options = options;
    this.#top = new OpenPart(index);
  }

  async run(earlier: readonly Earlier[]): Promise<void> {
    try {
      await this.#directory({ prefix: "", part: this.#top, earlier });
      while (this.#hashing.size > 0) await this.#pause(0);
    } finally {
      this.#isStopped = true;
      await this.#pool.close();
      this.#index.save(this.#top.save());
    }
  }

  #directory(position: Position): Promise<void> {
    const { prefix } = position;
    const { names, unreadable } = readNames(`${this.#root}/${prefix}`);
    for (const name of unreadable) this.#options.onOmitted(prefix + name, "the name is not UTF-8");
    if (names.length + unreadable.length === 0 && prefix !== "")
      this.#options.onEmptyDirectory(prefix.slice(0, -1));
    return this.#part(position, names);
  }

  async #part(position: Position, names: readonly string[]): Promise<void> {
    await (names.length > blockEntriesMax
      ? this.#fork(position, names)
      : this.#block(position, names));
    position.part.release();
  }

  async #fork({ prefix, part, earlier }: Position, names: readonly string[]): Promise<void> {
    const groups = Array.from({ length: 16 }, (): string[] => []);
    for (const name of names) groups[nibble(sha256Text(name), part.depth)]?.push(name);
    const records = earlier.map((old) => ({ ...old, record: old.index.read(old.subtrie)?.record }));
    for (const [digit, group] of groups.entries()) {
      const below = records.flatMap(({ index, subtrie, record }) => {
        const child = record === undefined || "rows" in record ? subtrie : record.children[digit];
        return child ? [{ index, subtrie: child }] : [];
      });
      await this.#part({ prefix, part: part.open(digit), earlier: below }, group);
    }
  }

  async #block({ prefix, part, earlier }: Position, names: readonly string[]): Promise<void> {
    const blocks = earlier.map((old) => readEarlier(old, part.depth, names));
    part.beginBlock(blocks);
    for (const name of names) {
      const path = prefix + name;
      const stat = statOf(`${this.#root}/${path}`);
      if (stat.isDirectory()) {
        const below = blocks.flatMap(({ index, rows }) => {
          const subtrie = subtrieOf(rows.get(name));
          return subtrie === undefined ? [] : [{ index, subtrie }];
        });
        await this.#directory({ prefix: `${path}/`, part: part.open(name), earlier: below });
      } else {
        const row = currentRow(blocks, name, stat);
        if (row === undefined) this.#read(part, { name, path, stat });
        else this.#add(part, row);
      }
      if (this.#hashing.size >= scanConcurrency || performance.now() >= this.#yieldAtMs)
        await this.#pause(scanConcurrency - 1);
    }
  }

  #add(part: OpenPart, row: Row): void {
    part.add(row);
    this.fileCount++;
    this.#options.onFile?.(this.fileCount);
  }

  #read(part: OpenPart, { name, path, stat }: { name: string; path: string; stat: Stats }): void {
    const atMs = Date.now();
    const cached = stat.isFile() ? this.#options.legacy?.leafOf(path, stat) : undefined;
    const result = cached ?? readLeaf(`${this.#root}/${path}`, { path, stat, pool: this.#pool });
    const add = (leaf: Leaf): void => {
      this.hasReadFiles ||= leaf.kind === "file";
      this.#add(part, rowOf(name, leaf, { stat, atMs }));
    };
    if (result instanceof Promise) this.#finishLater(part, result, add);
    else if ("omitted" in result) this.#options.onOmitted(path, result.omitted);
    else add(result);
  }

  #finishLater(part: OpenPart, hashed: Promise<Leaf>, add: (leaf: Leaf) => void): void {
    part.hold();
    const task = hashed
      .then((leaf) => {
        if (this.#isStopped) return;
        add(leaf);
        part.release();
      })
      .catch((error: unknown) => {
        this.#failure ??= { error };
      })
      .finally(() => this.#hashing.delete(task));
    this.#hashing.add(task);
  }

  /** Yields to the event loop, or waits for a file if more than `hashingMax` are being hashed. Saves if it is time. */
  async #pause(hashingMax: number): Promise<void> {
    await (this.#hashing.size > hashingMax ? Promise.race(this.#hashing) : setImmediate());
    if (this.#failure !== undefined) throw this.#failure.error;
    const { saveEveryMs = 5000 } = this.#options;
    const nowMs = performance.now();
    this.#yieldAtMs = nowMs + Math.min(yieldIntervalMs, saveEveryMs);
    if (nowMs < this.#savedMs + saveEveryMs) return;
    this.#index.save(this.#top.save());
    this.#savedMs = nowMs;
  }
}

function currentRow(blocks: readonly EarlierBlock[], name: string, stat: Stats): Row | undefined {
  for (const { rows } of blocks) {
    const row = rows.get(name);
    if (row !== undefined && isCurrent(row, stat)) return row;
  }
  return undefined;
}

/** Reads what an earlier index has for these names. The directory may have been split differently then. */
function readEarlier(
  { index, subtrie }: Earlier,
  depth: number,
  names: readonly string[],
): EarlierBlock & Pick<Earlier, "index"> {
  const found = index.read(subtrie);
  const rows = new Map<string, Row>();
  if (found !== undefined && "rows" in found.record && found.record.depth === depth) {
    for (const row of found.record.rows) rows.set(row[0], row);
    return { index, rows, whole: { subtrie, bytes: found.bytes } };
  }
  const wanted = new Set(names);
  for (const row of index.rows(found?.record)) if (wanted.has(row[0])) rows.set(row[0], row);
  return { index, rows, whole: undefined };
}
