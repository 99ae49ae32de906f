import { createHash, randomUUID } from "node:crypto";
import { realpathSync, type Stats } from "node:fs";
import { mkdir, readFile, rename, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { type Digest, isDigest } from "../../../../core/base/index.ts";
import type { Leaf } from "../../../../core/mirror/index.ts";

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
}

/** Milliseconds. File systems have coarse clocks: a file modified this shortly before the save is read again. */
const settledMs = 2000;
/** Version 3 has the rows in an object, which takes twice as long to read and write as a list. */
const version = 4;

/**
 * Remembers a scanned directory so that the next scan reads only changed files. As in `git` and `rsync`, size, mtime,
 * ctime and inode tell whether a file changed. It is held in memory; `publish` has a `ScanIndex` instead.
 */
export class ScanCache {
  readonly #file: string;
  /** Bound: the rows of the last scan of one directory; never modified. */
  readonly #saved: SavedScan;
  /** The rows of the current scan. Bound: one per local file. */
  readonly #scanned = new Map<string, Row>();
  #isDirty = false;

  private constructor(file: string, saved: SavedScan) {
    this.#file = file;
    this.#saved = saved;
  }

  /** Opens the cache of `directory` below `caches`. If it is missing, damaged or of an unknown version, it is empty. */
  static async open(caches: string, directory: string): Promise<ScanCache> {
    const file = `${scanCacheStem(caches, directory)}.json`;
    return new ScanCache(file, await readRows(file));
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

  /** Writes the rows of the current scan, if they differ from the saved ones. */
  async save(): Promise<void> {
    if (!this.#isDirty && this.#scanned.size === this.#saved.rows.size) return;
    const files = [...this.#scanned];
    await replaceFile(this.#file, { version, id: randomUUID(), writtenMs: Date.now(), files });
  }
}

/** Returns the path of a directory's cache files, without their endings. */
export function scanCacheStem(caches: string, directory: string): string {
  const name = createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
  return join(caches, `scan-${name}`);
}

function fileLeafFromRow([size, , , , isExecutable, digest, chunks]: FileRow): FileLeaf {
  const leaf = { kind: "file", digest, size, executable: isExecutable === 1 } as const;
  return chunks === undefined ? leaf : { ...leaf, chunks };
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

const emptyScan: SavedScan = { rows: new Map(), writtenMs: 0 };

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
  return { rows, writtenMs };
}
