import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { readdir, readFile, rename, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { hasCode } from "../../../../core/base/index.ts";

/** A repository with more packs than this gets its small ones merged. */
const packsMax = 5;
/** Maximum number of merged packs that stay published so that clients can finish: as many as one pack list has. */
const mergedKeptMax = packsMax;
/** Time that a client may take for a clone, milliseconds. */
const cloneMs = 24 * 60 * 60_000;

interface Pack {
  /** Without the suffix, as in `pack-1f…`. */
  readonly name: string;
  readonly bytes: number;
}

/** Returns the packs of a bare repository. */
export async function listPacks(repository: string): Promise<readonly Pack[]> {
  const directory = join(repository, "objects/pack");
  const all = new Set(await readdir(directory));
  // Git ignores a pack without an index.
  const files = [...all].filter(
    (file) => /^pack-[0-9a-f]+\.pack$/.test(file) && all.has(file.replace(".pack", ".idx")),
  );
  return Promise.all(
    files.sort().map(async (file) => ({
      name: file.replace(".pack", ""),
      bytes: (await stat(join(directory, file))).size,
    })),
  );
}

/** A pack and its index each end with the hash of what precedes it (gitformat-pack). */
export async function hasValidChecksum(file: string): Promise<boolean> {
  const [algorithm, bytes] = /[0-9a-f]{64}\.\w+$/.test(file) ? ["sha256", 32] : ["sha1", 20];
  const start = (await stat(file)).size - bytes;
  if (start <= 0) return false;
  const hash = createHash(algorithm);
  await pipeline(createReadStream(file, { end: start - 1 }), hash);
  return hash.digest().equals(await buffer(createReadStream(file, { start })));
}

/**
 * Returns the packs to merge into one. A pack that is at least twice as large as all smaller ones together stays as it
 * is. So content is rewritten only a few times, however often the repository changes, and the number of packs grows
 * with the logarithm of its size.
 */
export function packsToMerge(packs: readonly Pack[]): readonly Pack[] {
  if (packs.length <= packsMax) return [];
  const smallest = [...packs].sort((a, b) => a.bytes - b.bytes);
  let count = 0;
  let bytes = 0;
  for (const [i, pack] of smallest.entries()) {
    if (pack.bytes < 2 * bytes) count = i + 1;
    bytes += pack.bytes;
  }
  return smallest.slice(0, count);
}

interface Row {
  readonly name: string;
  readonly listedMs: number;
}

const textOf = (rows: readonly Row[]): string =>
  rows.map(({ name, listedMs }) => `${name} ${listedMs}\n`).join("");

/** The packs that imports have published, and when the list of packs last named each. */
export class PackHistory {
  readonly #file: string;
  readonly #rows: readonly Row[];

  private constructor(file: string, text: string) {
    this.#file = file;
    this.#rows = Array.from(text.matchAll(/^(\S+) (\d+)$/gm), ([, name = "", ms]) => ({
      name,
      listedMs: Number(ms),
    }));
  }

  /** Without a record, all packs are made anew. */
  static async open(file: string): Promise<PackHistory> {
    const text = await readFile(file, "utf8").catch((error: unknown) => {
      if (!hasCode(error, "ENOENT")) throw error;
      return "";
    });
    return new PackHistory(file, text);
  }

  /** Records that the packs of the last {@link plan} are published. */
  static commit(file: string): Promise<void> {
    return rename(`${file}.planned`, file);
  }

  readonly has = (name: string): boolean => this.#rows.some((row) => row.name === name);

  /** Removes packs from the stored record. Returns whether it had any of them. */
  async forget(names: readonly string[]): Promise<boolean> {
    if (!names.some(this.has)) return false;
    await writeFile(this.#file, textOf(this.#rows.filter(({ name }) => !names.includes(name))));
    return true;
  }

  /**
   * Returns the packs to publish: the `current` ones, and those merged recently. A client of the dumb protocol reads the
   * list of packs first, and fetches them one by one.
   */
  async plan(current: readonly string[], nowMs = Date.now()): Promise<readonly string[]> {
    const merged = this.#rows
      .filter(({ name, listedMs }) => !current.includes(name) && nowMs - listedMs < cloneMs)
      .sort((a, b) => b.listedMs - a.listedMs)
      .slice(0, mergedKeptMax);
    const rows = [...current.map((name) => ({ name, listedMs: nowMs })), ...merged];
    await writeFile(`${this.#file}.planned`, textOf(rows));
    return rows.map(({ name }) => name);
  }
}
