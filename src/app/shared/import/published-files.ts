import { createReadStream } from "node:fs";
import { open, rename, rm, rmdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import * as v from "valibot";
import { type Digest, hasCode, isDigest } from "../../../core/base/index.ts";
import { type Leaf, parsePath } from "../../../core/mirror/index.ts";

const digest = v.custom<Digest>(isDigest);
const lineSchema = v.tuple([
  v.pipe(
    v.string(),
    v.check((path) => parsePath(path).ok),
  ),
  v.object({
    leaf: v.object({
      kind: v.literal("file"),
      digest,
      size: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
      executable: v.boolean(),
      chunks: v.optional(digest),
    }),
    hashes: v.array(v.string()),
    validator: v.optional(
      v.object({
        etag: v.optional(v.string()),
        modified: v.optional(v.string()),
        size: v.number(),
      }),
    ),
  }),
]);
/** Characters that are written at once. */
const pieceChars = 256 * 1024;

/** Validators that a server sent with a file. While they stay the same, the file counts as unchanged. */
export interface Validator {
  readonly etag?: string | undefined;
  /** The `Last-Modified` header, verbatim. */
  readonly modified?: string | undefined;
  readonly size: number;
  /** Of a file without a hash in an index, until it is published. */
  readonly sha256?: string | undefined;
}

/** How a later import can tell that the source still has the same file. */
export interface Evidence {
  /** The hashes from an index that the content matched: `ALGORITHM:HEX`, or an integrity string of npm. */
  readonly hashes: readonly string[];
  readonly validator?: Validator | undefined;
}

/** A file whose content is in the tree, and no longer in the staging area. */
export interface PublishedFile extends Evidence {
  readonly leaf: Extract<Leaf, { kind: "file" }>;
}

/** A staged file without which the tree would be useless. */
interface RequiredFile {
  /** Whether the update must conflict with one that changes this file first, even if it leaves the file as it is. */
  readonly isGuarded: boolean;
  /** Known once the walk has seen the file. */
  readonly leaf?: Leaf;
}

/**
 * The files that an import has deleted from its staging area after it published them. Each entry says only which leaf
 * goes with which evidence, so it stays true whatever happens to the tree. If the tree lacks the leaf, the importer
 * forgets the entry and fetches the file again.
 */
export class PublishedFiles {
  readonly #work: string;
  /** Bound: the paths that one source lists. */
  readonly #files = new Map<string, PublishedFile>();
  /** Staged files that may be deleted once they are published. Bound: the files that one run downloads. */
  readonly #disposable = new Map<string, Evidence & { readonly leaf?: PublishedFile["leaf"] }>();
  /** Bound: the packs of a git repository. */
  #required = new Map<string, RequiredFile>();
  #isChanged = false;

  /** An empty record for the working directory of an import. */
  constructor(work: string) {
    this.#work = work;
  }

  /** Reads the record. A damaged entry is left out: its file is then fetched again. */
  static async open(work: string): Promise<PublishedFiles> {
    const published = new PublishedFiles(work);
    try {
      for await (const line of createInterface({ input: createReadStream(published.#file) })) {
        const entry = parseLine(line);
        if (entry !== undefined) published.#files.set(...entry);
      }
    } catch (error) {
      if (!hasCode(error, "ENOENT")) throw error;
    }
    return published;
  }

  get #file(): string {
    return join(this.#work, "published.jsonl");
  }

  get files(): ReadonlyMap<string, PublishedFile> {
    return this.#files;
  }

  forget(path: string): void {
    if (this.#files.delete(path)) this.#isChanged = true;
  }

  /** Names the staged files that {@link release} may delete. */
  offer(files: Iterable<readonly [string, Evidence]>): void {
    this.#disposable.clear();
    for (const [path, evidence] of files) this.#disposable.set(path, evidence);
  }

  /** Whether the last fetch left a file at this path that {@link noteLeaf} was not called for. */
  isUnseen(path: string): boolean {
    return this.#disposable.has(path) && this.#disposable.get(path)?.leaf === undefined;
  }

  /** Names staged files that stay, and without which nothing may be published. */
  require(paths: readonly string[], guarded: readonly string[]): void {
    this.#required = new Map(paths.map((path) => [path, { isGuarded: guarded.includes(path) }]));
  }

  get required(): ReadonlyMap<string, RequiredFile> {
    return this.#required;
  }

  /** Records the leaf with which a staged file is published. */
  noteLeaf(path: string, leaf: Leaf): void {
    const required = this.#required.get(path);
    if (required !== undefined) this.#required.set(path, { ...required, leaf });
    const evidence = this.#disposable.get(path);
    if (evidence !== undefined && leaf.kind === "file")
      this.#disposable.set(path, { ...evidence, leaf });
  }

  /** Saves the record, and then deletes the offered files from the directory `tree`. Call it once they are published. */
  async release(tree: string): Promise<void> {
    const paths: string[] = [];
    for (const [path, { leaf, ...evidence }] of this.#disposable) {
      if (leaf === undefined) continue;
      this.#files.set(path, { leaf, ...evidence });
      paths.push(path);
    }
    this.#disposable.clear();
    if (this.#isChanged || paths.length > 0) await this.#save();
    for (const path of paths) await rm(join(tree, path), { force: true });
    for (const directory of new Set(paths.map(dirname))) await removeEmpty(tree, directory);
  }

  async #save(): Promise<void> {
    const part = `${this.#file}.part`;
    const handle = await open(part, "w");
    try {
      let piece = "";
      for (const entry of this.#files) {
        piece += `${JSON.stringify(entry)}\n`;
        if (piece.length < pieceChars) continue;
        await handle.appendFile(piece);
        piece = "";
      }
      await handle.appendFile(piece);
      // Without the record, the next import would download the whole archive.
      await handle.sync();
    } finally {
      await handle.close();
    }
    await rename(part, this.#file);
    this.#isChanged = false;
  }
}

function parseLine(line: string): readonly [string, PublishedFile] | undefined {
  try {
    return v.parse(lineSchema, JSON.parse(line));
  } catch {
    return undefined;
  }
}

/** Removes a directory below `tree`, and those above it, as far as they are empty. */
async function removeEmpty(tree: string, directory: string): Promise<void> {
  try {
    for (let path = directory; path !== "."; path = dirname(path)) await rmdir(join(tree, path));
  } catch {
    // It has other files.
  }
}
