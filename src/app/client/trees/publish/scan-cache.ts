import { createHash, randomUUID } from "node:crypto";
import { realpathSync, type Stats } from "node:fs";
import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { compareText, type Digest, isDigest } from "../../../../core/base/index.ts";
import { type Difference, type Leaf, sameLeaf } from "../../../../core/mirror/index.ts";
import { rootOfLeaves } from "./local-root.ts";

/**
 * Row of a file: size, mtime, ctime, inode, 1 if executable, digest, and for a large file the digest of its chunk list.
 * Times are in milliseconds, with their fraction. Row of a link: its target.
 */
type FileRow = readonly [number, number, number, number, 0 | 1, Digest, Digest?];
type Row = FileRow | readonly [string];

type FileLeaf = Extract<Leaf, { kind: "file" }>;

/** The cache as an earlier run saved it. */
interface Remembered {
  readonly rows: ReadonlyMap<string, Row>;
  readonly writtenMs: number;
  /** Identifies these rows, so that a saved root can name the rows that it belongs to. */
  readonly id: string;
}

/** Milliseconds. File systems have coarse clocks: a file modified this shortly before the save is read again. */
const settledMs = 2000;
/** Version 3 has the rows in an object, which takes twice as long to read and write as a list. */
const version = 4;

/**
 * Remembers a scanned directory so that the next scan reads only changed files. As in `git` and `rsync`, size, mtime,
 * ctime and inode tell whether a file changed. Only publishing uses it; verification reads every byte.
 */
export class ScanCache {
  readonly #file: string;
  /** Bound: one call: the rows of the last scan of one directory; constant. */
  readonly #known: Remembered;
  readonly #root: Digest | undefined;
  /** Bound: one call: one row per local file. */
  readonly #seen = new Map<string, Row>();
  #id: string;
  #hasNews = false;

  private constructor(file: string, known: Remembered, root: Digest | undefined) {
    this.#file = file;
    this.#known = known;
    this.#id = known.id;
    this.#root = root;
  }

  /** Opens the cache of `directory` below `caches`. A missing or damaged one, or one of an unknown version, is empty. */
  static async open(caches: string, directory: string): Promise<ScanCache> {
    const name = createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
    const file = join(caches, `scan-${name}.json`);
    const known = await readRows(file);
    return new ScanCache(file, known, await readRoot(rootFile(file), known.id));
  }

  /** Returns the leaf of an unchanged file, `undefined` if the file must be read. */
  leafOf(path: string, stat: Stats): FileLeaf | undefined {
    const row = this.#known.rows.get(path);
    if (row === undefined || row.length === 1) return undefined;
    const [size, mtimeMs, ctimeMs, inode] = row;
    const isSame =
      size === stat.size &&
      mtimeMs === stat.mtimeMs &&
      ctimeMs === stat.ctimeMs &&
      inode === stat.ino;
    const isSettled = Math.max(mtimeMs, ctimeMs) + settledMs < this.#known.writtenMs;
    if (!isSame || !isSettled) return undefined;
    this.#seen.set(path, row);
    return fileIn(row);
  }

  /** `stat` must be from before the file was read: a file that changes during the read is then read again next time. */
  noteFile(path: string, stat: Stats, { digest, executable, chunks }: FileLeaf): void {
    const { size, mtimeMs, ctimeMs, ino } = stat;
    const row = [size, mtimeMs, ctimeMs, ino, executable ? 1 : 0, digest] as const;
    this.#seen.set(path, chunks === undefined ? row : [...row, chunks]);
    this.#hasNews = true;
  }

  noteLink(path: string, target: string): void {
    this.#seen.set(path, [target]);
    const [before] = this.#known.rows.get(path) ?? [];
    if (before !== target) this.#hasNews = true;
  }

  /**
   * Returns the differences between a tree and the directory in path order, provided that the tree's `root` is the one
   * saved for this cache. No entry of the tree is needed then. Returns `undefined` for any other tree.
   */
  differencesTo(
    root: Digest | undefined,
    local: ReadonlyMap<string, { readonly leaf: Leaf }>,
  ): readonly Difference[] | undefined {
    if (root === undefined || root !== this.#root) return undefined;
    const { rows } = this.#known;
    const found: Difference[] = [];
    const compare = (path: string, row: Row | undefined): void => {
      const [before, after] = [row && leafIn(row), local.get(path)?.leaf];
      const isSame = before !== undefined && after !== undefined && sameLeaf(before, after);
      if (!isSame) found.push({ path, before, after });
    };
    // An unchanged file keeps its row object.
    rows.forEach((row, path) => {
      if (row !== this.#seen.get(path)) compare(path, row);
    });
    for (const path of local.keys()) if (!rows.has(path)) compare(path, undefined);
    return found.sort((a, b) => compareText(a.path, b.path));
  }

  async save(): Promise<void> {
    if (!this.#hasNews && this.#seen.size === this.#known.rows.size) return;
    this.#id = randomUUID();
    const files = [...this.#seen];
    await replace(this.#file, { version, id: this.#id, writtenMs: Date.now(), files });
  }

  /**
   * Saves the root of the directory as it was scanned. Does nothing if the root is known, or if a file that grew during
   * the scan has a leaf but no row. `proven` is the root of a tree that is known to be equal. A failed write only slows
   * down the next run.
   */
  async saveRoot(
    local: ReadonlyMap<string, { readonly leaf: Leaf }>,
    proven?: Digest,
  ): Promise<void> {
    const isKnown = this.#root !== undefined && this.#id === this.#known.id;
    if (isKnown || local.size !== this.#seen.size) return;
    const root = proven ?? rootOfLeaves(local);
    if (root === undefined) return;
    await replace(rootFile(this.#file), { of: this.#id, root }).catch(() => undefined);
  }
}

function leafIn(row: Row): Leaf {
  return row.length === 1 ? { kind: "link", target: row[0] } : fileIn(row);
}

function fileIn([size, , , , isExecutable, digest, chunks]: FileRow): FileLeaf {
  const leaf = { kind: "file", digest, size, executable: isExecutable === 1 } as const;
  return chunks === undefined ? leaf : { ...leaf, chunks };
}

function rootFile(file: string): string {
  return file.replace(/\.json$/, ".root.json");
}

/** Does not sync: after a power cut the files are read again. */
async function replace(file: string, value: object): Promise<void> {
  await mkdir(dirname(file), { recursive: true, mode: 0o700 });
  const temporary = `${file}.${process.pid}.tmp`;
  await writeFile(temporary, JSON.stringify(value), { mode: 0o600 });
  await rename(temporary, file);
}

/** Returns an empty object for a missing or damaged file. */
async function readSaved(file: string): Promise<Readonly<Record<string, unknown>>> {
  try {
    return { ...(JSON.parse(await readFile(file, "utf8")) as object) };
  } catch {
    return {};
  }
}

const nothing: Remembered = { rows: new Map(), writtenMs: 0, id: "" };

function isRow(row: unknown): row is Row {
  return Array.isArray(row) && (row.length === 1 || isDigest(row[5]));
}

async function readRows(file: string): Promise<Remembered> {
  const saved = await readSaved(file);
  const { id, writtenMs, files } = saved;
  const isKnown = saved["version"] === version || saved["version"] === 3;
  const isOurs = isKnown && typeof id === "string" && typeof writtenMs === "number";
  if (!isOurs || typeof files !== "object" || files === null) return nothing;
  const rows = new Map<string, Row>();
  for (const named of Array.isArray(files) ? files : Object.entries(files)) {
    if (typeof named?.[0] !== "string" || !isRow(named[1])) return nothing;
    rows.set(named[0], named[1]);
  }
  return { rows, writtenMs, id };
}

async function readRoot(file: string, id: string): Promise<Digest | undefined> {
  const { of, root } = await readSaved(file);
  return id !== "" && of === id && isDigest(root) ? root : undefined;
}
