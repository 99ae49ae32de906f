import { hash } from "node:crypto";
import type { Stats } from "node:fs";
import {
  appendFile,
  lstat,
  mkdir,
  open,
  readdir,
  readFile,
  rename,
  rm,
  rmdir,
} from "node:fs/promises";
import { dirname, join } from "node:path";
import * as v from "valibot";
import { parsePath } from "../../../core/mirror/index.ts";
import { replaceFile } from "../../../io/files/index.ts";
import {
  type Evidence,
  type PublishedFile,
  PublishedFiles,
  type Validator,
} from "./published-files.ts";
import { SourceError } from "./source-error.ts";

/** A validator and the identity of its file, which an interrupted import may have replaced since. */
interface StoredValidator extends Validator {
  readonly file: string;
}

const storedValidator = v.object({
  etag: v.optional(v.string()),
  modified: v.optional(v.string()),
  size: v.number(),
  sha256: v.optional(v.string()),
  file: v.string(),
});
const validatorsFile = v.record(v.string(), storedValidator);

const identityOf = ({ ino, size, mtimeMs, ctimeMs }: Stats): string =>
  [ino, size, mtimeMs, ctimeMs].join(" ");

/**
 * Working directory of an import, kept between runs. The imported content is below {@link tree}. Unfinished files and
 * validators are beside it, where no path of the source can lead. Every path of the source is checked before use, and
 * may turn from a file into a directory or back between runs. A file that is published need not stay: see {@link
 * PublishedFiles}.
 */
export class Staging {
  readonly #directory: string;
  /** Bound: one entry per staged file. Saving omits those that the source no longer has. */
  readonly #validators: Map<string, StoredValidator>;
  /**
   * Paths found in this run. Bound: the paths that one source lists (HTTP: `changesMax`; apt, git: what fits their
   * index).
   */
  readonly #kept = new Set<string>();
  /** The hashes that staged files have matched in this run. Bound: the staged files. */
  readonly #hashes = new Map<string, readonly string[]>();
  /** Paths whose content stays after it is published. Bound: the indices of an archive. */
  readonly #pinned = new Set<string>();
  readonly #published: PublishedFiles;
  #temporaryCount = 0;

  private constructor(
    directory: string,
    validators: Map<string, StoredValidator>,
    published: PublishedFiles,
  ) {
    this.#directory = directory;
    this.#validators = validators;
    this.#published = published;
  }

  static async open(
    directory: string,
    published = new PublishedFiles(directory),
  ): Promise<Staging> {
    await rm(join(directory, "unfinished"), { recursive: true, force: true });
    await mkdir(join(directory, "unfinished"), { recursive: true });
    await mkdir(join(directory, "partial"), { recursive: true });
    await mkdir(join(directory, "tree"), { recursive: true });
    // An interrupted import may have staged another version of a published file.
    if (published.files.size > 0) await forgetStaged(published, join(directory, "tree"));
    return new Staging(directory, await readValidators(directory), published);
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

  /** Returns the file for an unfinished download, which outlasts a failed run. `identity` tells its versions apart. */
  partial(path: string, identity: readonly string[]): string {
    return join(this.#directory, "partial", hash("sha256", JSON.stringify([path, ...identity])));
  }

  /** Whether this run has found the path at the source. */
  has(path: string): boolean {
    return this.#kept.has(path);
  }

  /** Marks a path as present at the source, with its file up to date. `hashes` are those that it has matched. */
  keep(path: string, hashes: readonly string[] = []): void {
    this.#kept.add(path);
    if (hashes.length > 0 && !this.#published.files.has(path)) this.#hashes.set(path, hashes);
  }

  /** Makes the content of a path stay after it is published, because later runs read it. Call it before the download. */
  pin(path: string): void {
    this.#pinned.add(path);
    this.#published.forget(path);
  }

  /** Returns what is known of a file whose content was deleted after it was published. */
  published(path: string): PublishedFile | undefined {
    return this.#published.files.get(path);
  }

  /** Returns the stored validators of a file, `undefined` if the file is missing or was replaced. */
  async validatorOf(path: string): Promise<Validator | undefined> {
    const published = this.published(path);
    if (published !== undefined) return published.validator;
    const stored = this.#validators.get(path);
    const stats = await lstat(this.file(path)).catch(() => undefined);
    return stats?.isFile() === true && identityOf(stats) === stored?.file ? stored : undefined;
  }

  /**
   * Writes a file atomically: `write` fills a temporary file, which then replaces the path. Returns false, and changes
   * nothing, if `write` returns `undefined`.
   */
  async writeFile(
    path: string,
    write: (temporary: string) => Promise<Validator | undefined>,
  ): Promise<boolean> {
    const file = this.file(path);
    const temporary = join(this.#directory, "unfinished", String(this.#temporaryCount++));
    this.#forget(path);
    try {
      const validator = await write(temporary);
      if (validator === undefined) return false;
      await this.#removeObstacles(path);
      await rename(temporary, file);
      await this.#remember(path, { ...validator, file: identityOf(await lstat(file)) });
    } finally {
      await rm(temporary, { force: true });
    }
    this.keep(path);
    return true;
  }

  /** Records a validator at once, so that the next run keeps the file although this one fails. */
  async #remember(path: string, validator: StoredValidator): Promise<void> {
    this.#validators.set(path, validator);
    // An index may be the reason why this run fails.
    if (this.#pinned.has(path) || (validator.etag ?? validator.modified) === undefined) return;
    await appendFile(journalOf(this.#directory), `\n${JSON.stringify({ [path]: validator })}`);
  }

  /** Writes a text that the import itself generates. */
  async writeText(path: string, text: string): Promise<void> {
    await this.writeFile(path, async (temporary) => {
      const handle = await open(temporary, "wx");
      await handle.writeFile(text).finally(() => handle.close());
      return { size: Buffer.byteLength(text) };
    });
  }

  remove(path: string): Promise<void> {
    this.#forget(path);
    this.#kept.delete(path);
    return rm(this.file(path), { force: true, recursive: true });
  }

  #forget(path: string): void {
    this.#validators.delete(path);
    this.#hashes.delete(path);
    this.#published.forget(path);
  }

  /** Removes what blocks a path: a file where a parent directory belongs, or a directory where the file belongs. */
  async #removeObstacles(path: string): Promise<void> {
    const names = path.split("/");
    for (let depth = 1; depth < names.length; depth++) {
      const parent = join(this.tree, ...names.slice(0, depth));
      const stats = await lstat(parent).catch(() => undefined);
      if (stats !== undefined && !stats.isDirectory()) await rm(parent);
    }
    await mkdir(dirname(this.file(path)), { recursive: true });
    const stats = await lstat(this.file(path)).catch(() => undefined);
    if (stats?.isDirectory() === true) await rm(this.file(path), { recursive: true });
  }

  /** Removes files that the source no longer has, and saves the validators. */
  async finish(): Promise<string> {
    await prune(this.tree, this.#kept);
    await prune(join(this.#directory, "partial"), new Set());
    for (const path of this.#published.files.keys())
      if (!this.#kept.has(path)) this.#published.forget(path);
    this.#published.offer(await this.#disposable());
    const current = [...this.#validators].filter(
      ([path]) => this.#kept.has(path) && this.published(path) === undefined,
    );
    const text = JSON.stringify(Object.fromEntries(current));
    await replaceFile(validatorsOf(this.#directory), text, { mode: 0o666, isDurable: false });
    await rm(journalOf(this.#directory), { force: true });
    return this.tree;
  }

  async #disposable(): Promise<ReadonlyMap<string, Evidence>> {
    const files = new Map<string, Evidence>();
    for (const path of this.#kept) {
      // `publish` reads such a file to compare it with the copy that the writers have signed.
      const isNeeded = this.#pinned.has(path) || path.endsWith(".narinfo");
      if (isNeeded || this.published(path) !== undefined) continue;
      const stored = await this.validatorOf(path);
      const validator = stored && {
        etag: stored.etag,
        modified: stored.modified,
        size: stored.size,
      };
      files.set(path, { hashes: this.#hashes.get(path) ?? [], validator });
    }
    return files;
  }
}

async function forgetStaged(published: PublishedFiles, tree: string, prefix = ""): Promise<void> {
  for (const entry of await readdir(join(tree, prefix), { withFileTypes: true })) {
    published.forget(prefix + entry.name);
    if (entry.isDirectory()) await forgetStaged(published, tree, `${prefix}${entry.name}/`);
  }
}

const validatorsOf = (directory: string): string => join(directory, "validators.json");
/** The validators of the runs that have not finished, one to a line. */
const journalOf = (directory: string): string => join(directory, "validators.journal");

/** A damaged record counts as empty: the content is then fetched again. */
async function readValidators(directory: string): Promise<Map<string, StoredValidator>> {
  const read = (file: string): Promise<string> => readFile(file, "utf8").catch(() => "");
  const parse = (text: string): readonly [string, StoredValidator][] => {
    try {
      return Object.entries(v.parse(validatorsFile, JSON.parse(text)));
    } catch {
      return [];
    }
  };
  const journal = (await read(journalOf(directory))).split("\n");
  return new Map([await read(validatorsOf(directory)), ...journal].flatMap(parse));
}

/** Removes all files except `kept`, and directories that become empty. */
export async function prune(
  directory: string,
  kept: ReadonlySet<string>,
  subdirectory = "",
): Promise<void> {
  for (const entry of await readdir(join(directory, subdirectory), { withFileTypes: true })) {
    const path = subdirectory === "" ? entry.name : `${subdirectory}/${entry.name}`;
    if (entry.isDirectory()) {
      await prune(directory, kept, path);
      await rmdir(join(directory, path)).catch(() => undefined);
    } else if (!kept.has(path)) await rm(join(directory, path), { force: true });
  }
}
