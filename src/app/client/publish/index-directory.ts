// Scans a directory into an index. Memory follows the depth of the tree and the names of one directory, not the number
// of files.

import type { Stats } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { sha256Text } from "../../../core/crypto/index.ts";
import { type Leaf, nibble } from "../../../core/mirror/index.ts";
import {
  HashPool,
  readLeaf,
  readNames,
  Selection,
  scanConcurrency,
  yieldIntervalMs,
} from "../local/index.ts";
import { type EarlierBlock, OpenPart } from "./open-part.ts";
import type { Overlay } from "./overlay.ts";
import type { ScanFiles } from "./scan-files.ts";
import {
  blockEntriesMax,
  type FileRow,
  isCurrent,
  leafOf,
  type Row,
  rowOf,
  rowWithoutFile,
  type ScanIndex,
  type Subtrie,
  subtrieOf,
} from "./scan-index.ts";

/** What a scan reports, and what it believes. */
export interface IndexOptions {
  /** What counts as part of the directory. Default: everything. */
  readonly selection?: Selection;
  /** Whether to read every file, even those that an earlier scan knows. */
  readonly isChecksum?: boolean;
  /** Milliseconds between two saves, which is the most work that a killed process loses. Default: 5 s. */
  readonly saveEveryMs?: number;
  /** Files that count as part of the directory. What is on the disk takes precedence. */
  readonly overlay?: Overlay | undefined;
  /** Called for each file and link that is on the disk. */
  readonly onLeaf?: ((path: string, leaf: Leaf) => void) | undefined;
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
  const walk = new Walk(root, files.current, options);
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
  readonly overlay: Overlay | undefined;
  /** The names that are on the disk; `undefined` if all are. */
  readonly onDisk?: ReadonlySet<string> | undefined;
}

type EarlierRows = EarlierBlock & Pick<Earlier, "index">;

class Walk {
  fileCount = 0;
  hasReadFiles = false;
  readonly #root: string;
  readonly #index: ScanIndex;
  readonly #options: IndexOptions;
  readonly #selection: Selection;
  readonly #top: OpenPart;
  readonly #pool = new HashPool();
  /** Large files that are being hashed, while the walk goes on. None rejects. Bound: `scanConcurrency`. */
  readonly #hashing = new Set<Promise<void>>();
  #failure: { readonly error: unknown } | undefined;
  #isStopped = false;
  #yieldAtMs = 0;
  #savedMs = performance.now();

  constructor(root: string, index: ScanIndex, options: IndexOptions) {
    this.#root = root;
    this.#index = index;
    this.#options = options;
    this.#selection = options.selection ?? new Selection(root);
    this.#top = new OpenPart(index);
  }

  async run(earlier: readonly Earlier[]): Promise<void> {
    try {
      await this.#directory(
        { prefix: "", part: this.#top, earlier, overlay: this.#options.overlay },
        true,
      );
      while (this.#hashing.size > 0) await this.#pause(0);
    } finally {
      this.#isStopped = true;
      await this.#pool.close();
      this.#index.save(this.#top.save());
    }
  }

  #directory(position: Position, isOnDisk: boolean): Promise<void> {
    const { prefix, overlay } = position;
    const { names, unreadable } = isOnDisk
      ? readNames(`${this.#root}/${prefix}`)
      : { names: [], unreadable: [] };
    for (const name of unreadable)
      if (!this.#selection.excludes(prefix + name, false))
        this.#options.onOmitted(prefix + name, "the name is not UTF-8");
    if (overlay !== undefined && overlay.size > 0)
      return this.#part({ ...position, onDisk: new Set(names) }, [
        ...new Set([...names, ...overlay.keys()]),
      ]);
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

  async #fork(position: Position, names: readonly string[]): Promise<void> {
    const { part, earlier } = position;
    const groups = Array.from({ length: 16 }, (): string[] => []);
    for (const name of names) groups[nibble(sha256Text(name), part.depth)]?.push(name);
    const records = earlier.map((old) => ({ ...old, record: old.index.read(old.subtrie)?.record }));
    for (const [digit, group] of groups.entries()) {
      const below = records.flatMap(({ index, subtrie, record }) => {
        const child = record === undefined || "rows" in record ? subtrie : record.children[digit];
        return child ? [{ index, subtrie: child }] : [];
      });
      await this.#part({ ...position, part: part.open(digit), earlier: below }, group);
    }
  }

  async #block(position: Position, names: readonly string[]): Promise<void> {
    const { part, earlier } = position;
    const blocks = earlier.map((old) => readEarlier(old, part.depth, names));
    part.beginBlock(blocks);
    for (const name of names) {
      const subdirectory = this.#entry(position, name, blocks);
      // Most names are files, and awaiting would take as long as scanning them.
      if (subdirectory !== undefined) await subdirectory;
      if (this.#hashing.size >= scanConcurrency || performance.now() >= this.#yieldAtMs)
        await this.#pause(scanConcurrency - 1);
    }
  }

  #entry(
    { prefix, part, overlay, onDisk }: Position,
    name: string,
    blocks: readonly EarlierRows[],
  ): Promise<void> | undefined {
    const path = prefix + name;
    const extra = overlay?.get(name);
    const isOnDisk = onDisk?.has(name) !== false;
    const stat = isOnDisk ? this.#selection.stat(path) : undefined;
    if (isOnDisk ? stat === undefined : this.#selection.excludes(path, extra instanceof Map))
      return undefined;
    if (stat?.isDirectory() === false) this.#leaf(part, { name, path, stat }, blocks);
    else if (stat === undefined && extra !== undefined && "kind" in extra)
      this.#add(part, rowWithoutFile(name, extra, blocks.at(-1)?.rows.get(name)));
    else {
      const below = {
        prefix: `${path}/`,
        part: part.open(name),
        earlier: earlierBelow(blocks, name),
      };
      return this.#directory(
        { ...below, overlay: extra instanceof Map ? extra : undefined },
        stat !== undefined,
      );
    }
    return undefined;
  }

  #add(part: OpenPart, row: Row): void {
    part.add(row);
    this.fileCount++;
    this.#options.onFile?.(this.fileCount);
  }

  #leaf(
    part: OpenPart,
    { name, path, stat }: { name: string; path: string; stat: Stats },
    blocks: readonly EarlierBlock[],
  ): void {
    const { onLeaf, onOmitted } = this.#options;
    const row = currentRow(blocks, name, stat);
    if (row !== undefined) {
      onLeaf?.(path, leafOf(row));
      this.#add(part, row);
      return;
    }
    const atMs = Date.now();
    const result = readLeaf(`${this.#root}/${path}`, { path, stat, pool: this.#pool });
    const add = (leaf: Leaf): void => {
      this.hasReadFiles ||= leaf.kind === "file";
      onLeaf?.(path, leaf);
      this.#add(part, rowOf(name, leaf, { stat, atMs }));
    };
    if (result instanceof Promise) this.#finishLater(part, result, add);
    else if ("omitted" in result) onOmitted(path, result.omitted);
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

function earlierBelow(blocks: readonly EarlierRows[], name: string): readonly Earlier[] {
  return blocks.flatMap(({ index, rows }) => {
    const subtrie = subtrieOf(rows.get(name));
    return subtrie === undefined ? [] : [{ index, subtrie }];
  });
}

function currentRow(
  blocks: readonly EarlierBlock[],
  name: string,
  stat: Stats,
): FileRow | undefined {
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
): EarlierRows {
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
