import type { Stats } from "node:fs";
import { lstat, mkdir, open, readdir, readFile, rename, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { parsePath } from "../../../core/mirror/index.ts";
import { SourceError } from "./source.ts";

/** Validators that a server sent with a file. While they stay the same, the file counts as unchanged. */
export interface Validator {
  readonly etag?: string | undefined;
  /** The `Last-Modified` header, verbatim. */
  readonly modified?: string | undefined;
  readonly size: number;
}

/** A validator and the identity of its file, which an interrupted import may have replaced since. */
interface Kept extends Validator {
  readonly file: string;
}

const kept = v.object({
  etag: v.optional(v.string()),
  modified: v.optional(v.string()),
  size: v.number(),
  file: v.string(),
});
const validatorsFile = v.record(v.string(), kept);

const identityOf = ({ ino, size, mtimeMs, ctimeMs }: Stats): string =>
  [ino, size, mtimeMs, ctimeMs].join(" ");

/**
 * Working directory of an import, kept between runs. The imported content is below {@link tree}. Unfinished files and
 * validators are beside it, where no path of the source can lead. Every path of the source is checked before use, and
 * may turn from a file into a directory or back between runs.
 */
export class Staging {
  readonly #directory: string;
  /** Bound: one call: one per staged file; saving omits those that the source no longer has. */
  readonly #validators: Map<string, Kept>;
  /** Bound: one call: the paths that one source lists (HTTP: `changesMax`; apt, git: what fits their index). */
  readonly #kept = new Set<string>();
  #parts = 0;

  private constructor(directory: string, validators: Map<string, Kept>) {
    this.#directory = directory;
    this.#validators = validators;
  }

  static async open(directory: string): Promise<Staging> {
    await rm(join(directory, "unfinished"), { recursive: true, force: true });
    await mkdir(join(directory, "unfinished"), { recursive: true });
    await mkdir(join(directory, "tree"), { recursive: true });
    return new Staging(directory, await readValidators(join(directory, "validators.json")));
  }

  /** The directory to publish. */
  get tree(): string {
    return join(this.#directory, "tree");
  }

  /** Returns the local location of a path of the source. Throws {@link SourceError} if the path is invalid. */
  file(path: string): string {
    const names = parsePath(path);
    if (!names.ok) throw new SourceError(`the source has an invalid path: ${names.error.detail}`);
    return join(this.tree, path);
  }

  /** Whether this run has found the path at the source. */
  has(path: string): boolean {
    return this.#kept.has(path);
  }

  /** Marks a path as present at the source, with its local file up to date. */
  keep(path: string): void {
    this.#kept.add(path);
  }

  /** Returns the stored validators of a local file, `undefined` if the file is missing or was replaced. */
  async validatorOf(path: string): Promise<Validator | undefined> {
    const known = this.#validators.get(path);
    const found = await lstat(this.file(path)).catch(() => undefined);
    return found?.isFile() === true && identityOf(found) === known?.file ? known : undefined;
  }

  /**
   * Writes a file atomically: `write` fills a temporary file, which then replaces the path. Returns false, and changes
   * nothing, if `write` returns `undefined`.
   */
  async place(
    path: string,
    write: (part: string) => Promise<Validator | undefined>,
  ): Promise<boolean> {
    const file = this.file(path);
    const part = join(this.#directory, "unfinished", String(this.#parts++));
    this.#validators.delete(path);
    try {
      const known = await write(part);
      if (known === undefined) return false;
      await this.#makeWay(path);
      await rename(part, file);
      this.#validators.set(path, { ...known, file: identityOf(await lstat(file)) });
    } finally {
      await rm(part, { force: true });
    }
    this.keep(path);
    return true;
  }

  /** Writes a text that the import itself generates. */
  async placeText(path: string, text: string): Promise<void> {
    await this.place(path, async (part) => {
      const handle = await open(part, "wx");
      await handle.writeFile(text).finally(() => handle.close());
      return { size: Buffer.byteLength(text) };
    });
  }

  remove(path: string): Promise<void> {
    this.#validators.delete(path);
    this.#kept.delete(path);
    return rm(this.file(path), { force: true, recursive: true });
  }

  /** Removes what blocks a path: a file in the place of a parent directory, or a directory in the place of the file. */
  async #makeWay(path: string): Promise<void> {
    const names = path.split("/");
    for (let depth = 1; depth < names.length; depth++) {
      const above = join(this.tree, ...names.slice(0, depth));
      const found = await lstat(above).catch(() => undefined);
      if (found !== undefined && !found.isDirectory()) await rm(above);
    }
    await mkdir(dirname(this.file(path)), { recursive: true });
    const found = await lstat(this.file(path)).catch(() => undefined);
    if (found?.isDirectory() === true) await rm(this.file(path), { recursive: true });
  }

  /** Removes files that the source no longer has, and saves the validators. */
  async finish(): Promise<string> {
    await prune(this.tree, this.#kept);
    const known = [...this.#validators].filter(([path]) => this.#kept.has(path));
    const part = join(this.#directory, "unfinished", "validators");
    const handle = await open(part, "w");
    await handle.writeFile(JSON.stringify(Object.fromEntries(known))).finally(() => handle.close());
    await rename(part, join(this.#directory, "validators.json"));
    return this.tree;
  }
}

/** A damaged file counts as empty: the content is then fetched again. */
async function readValidators(file: string): Promise<Map<string, Kept>> {
  const text = await readFile(file, "utf8").catch(() => "{}");
  try {
    return new Map(Object.entries(v.parse(validatorsFile, JSON.parse(text))));
  } catch {
    return new Map();
  }
}

/** Removes all files except `kept`, and directories that become empty. */
export async function prune(
  directory: string,
  kept: ReadonlySet<string>,
  below = "",
): Promise<void> {
  for (const entry of await readdir(join(directory, below), { withFileTypes: true })) {
    const path = below === "" ? entry.name : `${below}/${entry.name}`;
    if (entry.isDirectory()) {
      await prune(directory, kept, path);
      await rmdir(join(directory, path)).catch(() => undefined);
    } else if (!kept.has(path)) await rm(join(directory, path), { force: true });
  }
}
