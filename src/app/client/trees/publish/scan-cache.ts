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
interface SavedScan {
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
 * ctime and inode tell whether a file changed. `publish` and `get` use it; `verify` reads every byte.
 */
export class ScanCache {
  readonly #file: string;
  /** Bound: the rows of the last scan of one directory; never modified. */
  readonly #saved: SavedScan;
  readonly #root: Digest | undefined;
  /** The rows of the current scan. Bound: one per local file. */
  readonly #scanned = new Map<string, Row>();
  #id: string;
  #isDirty = false;

  private constructor(file: string, saved: SavedScan, root: Digest | undefined) {
    this.#file = file;
    this.#saved = saved;
    this.#id = saved.id;
    this.#root = root;
  }

  /** Opens the cache of `directory` below `caches`. If it is missing, damaged or of an unknown version, it is empty. */
  static async open(caches: string, directory: string): Promise<ScanCache> {
    const name = createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
    const file = join(caches, `scan-${name}.json`);
    const saved = await readRows(file);
    return new ScanCache(file, saved, await readRoot(rootFile(file), saved.id));
  }

  /** Returns the leaf of an unchanged file, `undefined` if the file must be read. */
  leafOf(path: string, stat: Stats): FileLeaf | undefined {
    const row = this.#saved.rows.get(path);
    if (row === undefined || row.length === 1) return undefined;
    const [size, mtimeMs, ctimeMs, inode] = row;
    const isSame =
      size === stat.size &&
      mtimeMs === stat.mtimeMs &&
      ctimeMs === stat.ctimeMs &&
      inode === stat.ino;
    const isSettled = Math.max(mtimeMs, ctimeMs) + settledMs < this.#saved.writtenMs;
    if (!isSame || !isSettled) return undefined;
    this.#scanned.set(path, row);
    return fileLeafFromRow(row);
  }

  /** `stat` must be from before the file was read: a file that changes during the read is then read again next time. */
  noteFile(path: string, stat: Stats, { digest, executable, chunks }: FileLeaf): void {
    const { size, mtimeMs, ctimeMs, ino } = stat;
    const row = [size, mtimeMs, ctimeMs, ino, executable ? 1 : 0, digest] as const;
    this.#scanned.set(path, chunks === undefined ? row : [...row, chunks]);
    this.#isDirty = true;
  }

  /** Records the target of a symbolic link. */
  noteLink(path: string, target: string): void {
    this.#scanned.set(path, [target]);
    const [before] = this.#saved.rows.get(path) ?? [];
    if (before !== target) this.#isDirty = true;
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
    const { rows } = this.#saved;
    const differences: Difference[] = [];
    const compare = (path: string, row: Row | undefined): void => {
      const [before, after] = [row && leafFromRow(row), local.get(path)?.leaf];
      const isSame = before !== undefined && after !== undefined && sameLeaf(before, after);
      if (!isSame) differences.push({ path, before, after });
    };
    // An unchanged file keeps its row object.
    rows.forEach((row, path) => {
      if (row !== this.#scanned.get(path)) compare(path, row);
    });
    for (const path of local.keys()) if (!rows.has(path)) compare(path, undefined);
    return differences.sort((a, b) => compareText(a.path, b.path));
  }

  /** Writes the rows of the current scan, if they differ from the saved ones. */
  async save(): Promise<void> {
    if (!this.#isDirty && this.#scanned.size === this.#saved.rows.size) return;
    this.#id = randomUUID();
    const files = [...this.#scanned];
    await replaceFile(this.#file, { version, id: this.#id, writtenMs: Date.now(), files });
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
    const isKnown = this.#root !== undefined && this.#id === this.#saved.id;
    if (isKnown || local.size !== this.#scanned.size) return;
    const root = proven ?? rootOfLeaves(local);
    if (root === undefined) return;
    await replaceFile(rootFile(this.#file), { of: this.#id, root }).catch(() => undefined);
  }
}

function leafFromRow(row: Row): Leaf {
  return row.length === 1 ? { kind: "link", target: row[0] } : fileLeafFromRow(row);
}

function fileLeafFromRow([size, , , , isExecutable, digest, chunks]: FileRow): FileLeaf {
  const leaf = { kind: "file", digest, size, executable: isExecutable === 1 } as const;
  return chunks === undefined ? leaf : { ...leaf, chunks };
}

function rootFile(file: string): string {
  return file.replace(/\.json$/, ".root.json");
}

/** Does not sync: after a power cut the files are read again. */
async function replaceFile(file: string, value: object): Promise<void> {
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

const emptyScan: SavedScan = { rows: new Map(), writtenMs: 0, id: "" };

function isRow(row: unknown): row is Row {
  return Array.isArray(row) && (row.length === 1 || isDigest(row[5]));
}

async function readRows(file: string): Promise<SavedScan> {
  const saved = await readSaved(file);
  const { id, writtenMs, files } = saved;
  const isKnownVersion = saved["version"] === version || saved["version"] === 3;
  const isValid = isKnownVersion && typeof id === "string" && typeof writtenMs === "number";
  if (!isValid || typeof files !== "object" || files === null) return emptyScan;
  const rows = new Map<string, Row>();
  for (const entry of Array.isArray(files) ? files : Object.entries(files)) {
    if (typeof entry?.[0] !== "string" || !isRow(entry[1])) return emptyScan;
    rows.set(entry[0], entry[1]);
  }
  return { rows, writtenMs, id };
}

async function readRoot(file: string, id: string): Promise<Digest | undefined> {
  const { of: scanId, root } = await readSaved(file);
  return id !== "" && scanId === id && isDigest(root) ? root : undefined;
}
