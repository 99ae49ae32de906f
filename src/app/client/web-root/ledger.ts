// The private records of an export. They are a cache: without them, the next run reads every file again.

import { createHash } from "node:crypto";
import { ABORT, open, type RootDatabase } from "lmdb";
import type { Digest } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";

/** A file or link as it was last seen on the disk. */
export interface Stored {
  /** See {@link contentKey}. */
  readonly content: string;
  readonly inode: number;
  readonly size: number;
  readonly mtimeMs: number;
  /** What this path contributes to the time of its hard links, POSIX seconds; 0 if nothing. */
  readonly timeS: number;
}

/** A path of a tree, or of its directory. */
export interface PathRecord {
  readonly path: string;
  /** What the tree has, with the time of its last change in POSIX seconds. */
  readonly wanted?: { readonly leaf: Leaf; readonly timeS: number } | undefined;
  readonly stored?: Stored | undefined;
  /** The {@link TreeState.generation} that last listed the path. */
  readonly generation?: number;
  /** A path that the tree has lost is `leaving` until the update is complete, and then `deleted`. */
  readonly status: "current" | "pending" | "omitted" | "leaving" | "deleted";
  /** Orders the paths of one status: the write rank if pending, or the time of deletion in POSIX milliseconds. */
  readonly order: number;
}

/** How far the export of a tree has come. */
export interface TreeState {
  /** The version that the records describe; none if the tree is empty, or while they are rewritten. */
  readonly root?: Digest | undefined;
  readonly height: number;
  /** Order time of the state in which a change was last noticed, POSIX milliseconds. */
  readonly changedMs: number;
  /** Counts the changes of `root`. */
  readonly generation: number;
  /** The root of the takedown notices that were applied. */
  readonly notices?: Digest | undefined;
  /** Whether the records have ever been compared with the directory. */
  readonly isScanned?: boolean;
  /** Whether the directory may have lost files that downstream copies still have. */
  readonly isDepleted?: boolean;
  /** Whether the last update ran to its end. */
  readonly isComplete: boolean;
}

const sha256 = (text: string): string => createHash("sha256").update(text).digest("hex");

/** Equal for files that can be hard links of one another. That of a file starts with its digest. */
export function contentKey(leaf: Leaf): string {
  if (leaf.kind === "link") return `link-${sha256(leaf.target)}`;
  return `${leaf.digest}-${leaf.executable ? "x" : "r"}`;
}

/** Paths that are in memory, and in one transaction, at a time. */
export const batchPaths = 4096;

/** LMDB limits the size of a key, and gives control characters a meaning. */
const pathKey = (path: string): string =>
  /^\P{Cc}{1,400}$/u.test(path) ? path : `/${sha256(path)}`;
const sortable = (value: number): string => Math.floor(value).toString(16).padStart(12, "0");
const endOf = (prefix: string): string => `${prefix.slice(0, -1)}\x7f`;

type Database = RootDatabase<unknown, string>;

/**
 * Runs `work` in one transaction. The abort makes LMDB drop its cached list of free pages, with which a commit can fail
 * (see `StateDatabase.transact`). A retry is no option here, because `work` also changes files.
 */
function commit(database: Database, work: () => void): void {
  database.transactionSync(() => ABORT);
  database.transactionSync(work);
}

/** The records of one web root. */
export class Ledger {
  readonly #database: Database;

  constructor(directory: string) {
    this.#database = open({ path: directory, encoding: "json", noSubdir: false });
  }

  /** `network` is the identity of the exported network, and `id` that of the ledger. */
  get(name: "network" | "id"): string | undefined {
    return this.#database.get(`setting|${name}`) as string | undefined;
  }

  set(name: "network" | "id", value: string): void {
    if (this.get(name) !== value)
      commit(this.#database, () => this.#database.putSync(`setting|${name}`, value));
  }

  /** The trees that have records. */
  get trees(): readonly string[] {
    const keys = this.#database.getKeys({ start: "tree|", end: endOf("tree|") });
    return Array.from(keys, (key) => key.slice("tree|".length));
  }

  tree(name: string): TreeLedger {
    return new TreeLedger(this.#database, name);
  }

  close(): Promise<void> {
    return this.#database.close();
  }
}

/** The records of one tree, indexed by status and by stored content. */
export class TreeLedger {
  readonly #database: Database;
  readonly #tree: string;

  constructor(database: Database, tree: string) {
    this.#database = database;
    this.#tree = tree;
  }

  get state(): TreeState {
    const saved = this.#database.get(`tree|${this.#tree}`) as TreeState | undefined;
    return saved ?? { height: 0, changedMs: 0, generation: 0, isComplete: false };
  }

  update(fields: Partial<TreeState>): void {
    commit(this.#database, () =>
      this.#database.putSync(`tree|${this.#tree}`, { ...this.state, ...fields }),
    );
  }

  /** Forgets the tree if no path is left. Returns whether it did. */
  forgetIfEmpty(): boolean {
    const key = `tree|${this.#tree}`;
    if (this.all().next().done !== true || !this.#database.doesExist(key)) return false;
    commit(this.#database, () => this.#database.removeSync(key));
    return true;
  }

  /** Runs `work` for all items in one transaction. */
  transact<T>(items: readonly T[], work: (item: T) => void): void {
    if (items.length === 0) return;
    commit(this.#database, () => {
      for (const item of items) work(item);
    });
  }

  get(path: string): PathRecord | undefined {
    return this.#database.get(this.#key("path", pathKey(path))) as PathRecord | undefined;
  }

  /** Replaces the record of a path, within {@link transact}. It is dropped if the path is neither wanted nor stored. */
  put(record: PathRecord): void {
    const key = this.#key("path", pathKey(record.path));
    const before = this.get(record.path);
    for (const index of before ? this.#indexKeys(before) : []) this.#database.removeSync(index);
    if (!record.wanted && !record.stored) return void this.#database.removeSync(key);
    this.#database.putSync(key, record);
    for (const index of this.#indexKeys(record)) this.#database.putSync(index, record.path);
  }

  /** Yields all records in batches. The caller may change them between two batches. */
  all(): Generator<readonly PathRecord[]> {
    const prefix = this.#key("path", "");
    return this.#batches(prefix, endOf(prefix));
  }

  /** Like {@link all}, for one status, sorted by `order` and up to `orderMax`. */
  *withStatus(
    status: Exclude<PathRecord["status"], "current">,
    orderMax: number = 2 ** 47,
  ): Generator<readonly PathRecord[]> {
    const prefix = this.#key(status, "");
    for (const paths of this.#batches<string>(prefix, prefix + sortable(Math.max(0, orderMax + 1))))
      yield paths.flatMap((path) => this.get(path) ?? []);
  }

  countDeleted(): number {
    const start = this.#key("deleted", "");
    return this.#database.getKeysCount({ start, end: endOf(start) });
  }

  /** Like {@link all}, for the paths that store some content. */
  *storing(digest: Digest): Generator<readonly PathRecord[]> {
    const prefix = this.#key("content", `${digest}-`);
    for (const paths of this.#batches<string>(prefix, endOf(prefix)))
      yield paths.flatMap((path) => this.get(path) ?? []);
  }

  /** Returns the accepted path with this content key that has the latest time. */
  latestCopy(
    content: string,
    accepts: (record: PathRecord) => boolean = () => true,
  ): PathRecord | undefined {
    const end = this.#key("content", `${content}|`);
    for (const { value } of this.#database.getRange({ start: endOf(end), end, reverse: true })) {
      const record = this.get(value as string);
      if (record !== undefined && accepts(record)) return record;
    }
    return undefined;
  }

  /** The time that the hard links with this content were last given, POSIX seconds. */
  sharedTime(content: string): number | undefined {
    return this.#database.get(this.#key("time", content)) as number | undefined;
  }

  setSharedTime(content: string, timeS: number | undefined): void {
    if (timeS === undefined) this.#database.removeSync(this.#key("time", content));
    else this.#database.putSync(this.#key("time", content), timeS);
  }

  #key(space: string, ...parts: readonly string[]): string {
    return [space, this.#tree, ...parts].join("|");
  }

  #indexKeys({ path, status, order, stored }: PathRecord): readonly string[] {
    const keys = status === "current" ? [] : [this.#key(status, sortable(order), pathKey(path))];
    if (stored)
      keys.push(this.#key("content", stored.content, sortable(stored.timeS), pathKey(path)));
    return keys;
  }

  *#batches<T>(first: string, end: string): Generator<readonly T[]> {
    for (let start = first; ;) {
      const range = this.#database.getRange({ start, end, limit: batchPaths });
      const entries = [...range].filter(({ key }) => key !== start);
      const last = entries.at(-1);
      if (last === undefined) return;
      start = last.key;
      yield entries.map(({ value }) => value as T);
    }
  }
}
