import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { bigEndian, type Digest, readBigEndian } from "../../../core/base/index.ts";
import {
  type Change,
  type ChangeList,
  changesBetween,
  type HeightRecord,
  isStagingTreeName,
  type Leaf,
  MissingNodeError,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { FileLocation, NamedFile } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ChangeLists } from "../content/index.ts";
import type { Archive } from "../store/index.ts";

type Entries = [string, Uint8Array | undefined][];

interface TreeAt {
  readonly tree: string;
  readonly height: number;
}

/** The number of entries in one write. */
const entriesPerWrite = 2048;
/** The memory of written entries after which the index waits until they are durable, and that of one besides its path. */
const unflushedBytes = { max: 8 * 2 ** 20, perEntry: 200 };
/** Limits on the results of a lookup, and on the entries scanned for them. */
export const resultsMax = 10;
const scannedMax = 200;
/** Size limit of a file that counts as small, bytes. */
const smallBytesMax = 65_536;

/**
 * Finds published files by digest or name. The index follows the complete heights, and is not replicated state. Its
 * entries are hints: results are checked against the trees, and clients verify them. A file takes about 50 µs and 700
 * bytes, so a host builds the index only after the first lookup.
 */
export class FileIndex {
  readonly #state: StateStore;
  readonly #archive: Archive;
  readonly #lists: ChangeLists;
  readonly #isStopped: () => boolean;
  readonly #completeHeight: () => number;
  #running: Promise<void> | undefined;
  /** The memory of the entries written since the last wait for the state store. */
  #unflushed = 0;

  constructor(deps: {
    readonly state: StateStore;
    readonly archive: Archive;
    readonly lists: ChangeLists;
    readonly isStopped: () => boolean;
    /** The newest height whose content is all stored locally. */
    readonly complete: () => number;
  }) {
    this.#state = deps.state;
    this.#archive = deps.archive;
    this.#lists = deps.lists;
    this.#isStopped = deps.isStopped;
    this.#completeHeight = deps.complete;
  }

  /** Newest height whose files are in the index. */
  get height(): number {
    const stored = this.#state.get(stateKeys.indexed);
    return stored === undefined ? 0 : readBigEndian(stored);
  }

  /** Adds the files of new heights, if the index exists. */
  async advance(): Promise<void> {
    if (this.#state.get(stateKeys.indexed) !== undefined) await this.#catchUp();
  }

  /** Builds the index if there is none. Returns whether it is up to date, waiting at most `waitMs` milliseconds. */
  async ready(waitMs: number): Promise<boolean> {
    const targetHeight = this.#completeHeight();
    if (this.height < targetHeight)
      await Promise.race([this.#catchUp(), sleep(waitMs, undefined, { ref: false })]);
    return this.height >= targetHeight;
  }

  #catchUp(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    // After a refounding, the network continues from an earlier height.
    if (this.height > this.#completeHeight()) this.#store(this.#completeHeight());
    while (this.height < this.#completeHeight() && !this.#isStopped()) {
      const next = this.height + 1;
      const record = this.#archive.height(next);
      const list = record && (await this.#readChanges(record));
      if (list === undefined) await this.#addAll(this.#completeHeight());
      else if (isStagingTreeName(list.tree)) this.#store(next);
      else if (list.stage !== undefined) await this.#addSwitch(list.tree, next);
      else await this.#add(list.changes, { tree: list.tree, height: next });
    }
  }

  /** The changes that led to a height; `undefined` if their list is not stored locally. */
  async #readChanges(record: HeightRecord): Promise<Omit<ChangeList, "baseHeight"> | undefined> {
    if (record.changes === undefined) return { tree: "", changes: [] };
    const list = await this.#lists.read(record.changes).catch(() => undefined);
    const decoded = list && (await runInSlices(list.read()));
    return decoded?.ok === true ? decoded.value : undefined;
  }

  /** Adds the files of a staged update, which its last change list does not name. */
  async #addSwitch(tree: string, height: number): Promise<void> {
    const rootAt = (at: number): Digest | undefined => {
      const record = this.#archive.height(at);
      const entry = record && this.#archive.entry(record, tree, []);
      return entry?.kind === "directory" ? entry.root : undefined;
    };
    try {
      const roots = { before: rootAt(height - 1), after: rootAt(height) };
      await this.#add(changesBetween(this.#archive.directories, roots), { tree, height });
    } catch (error) {
      if (!(error instanceof MissingNodeError)) throw error;
      await this.#addAll(this.#completeHeight());
    }
  }

  /** Adds the changes of a height, and records that height. */
  async #add(changes: Iterable<Change | number>, at: TreeAt): Promise<void> {
    await this.#addChanges(changes, at);
    if (!this.#isStopped()) this.#store(at.height);
  }

  async #addChanges(changes: Iterable<Change | number>, { tree, height }: TreeAt): Promise<void> {
    let entries: Entries = [];
    for (const change of changes) {
      if (typeof change === "number") continue;
      const { path, leaf } = change;
      entries.push(...indexEntries(leaf, { path: `${tree}/${path}`, height }));
      if (entries.length < entriesPerWrite) continue;
      await this.#write(entries);
      entries = [];
      if (this.#isStopped()) return;
    }
    await this.#write(entries);
  }

  /**
   * Adds every file of a height. Needed if this host started there, or its data come from a release without the index.
   */
  async #addAll(height: number): Promise<void> {
    const { directories } = this.#archive;
    const trees = await runInSlices(directories.listing(this.#archive.height(height)?.trees));
    for (const { name, entry } of trees) {
      if (entry.kind !== "directory" || isStagingTreeName(name)) continue;
      const files = changesBetween(directories, { before: undefined, after: entry.root });
      await this.#addChanges(files, { tree: name, height });
      if (this.#isStopped()) return;
    }
    this.#store(height);
  }

  /** Writes entries, and now and then waits for the state store, so that no backlog grows in its memory. */
  async #write(entries: Entries): Promise<void> {
    this.#state.write(entries);
    for (const [, path] of entries)
      this.#unflushed += unflushedBytes.perEntry + (path?.length ?? 0);
    if (this.#unflushed < unflushedBytes.max) return setImmediate();
    this.#unflushed = 0;
    await this.#state.flushed();
  }

  #store(height: number): void {
    this.#state.write([[stateKeys.indexed, bigEndian(height, 6)]]);
  }

  /** Returns the locations of the file with this digest: current ones, then past ones, each newest first. */
  find(digest: Digest): readonly FileLocation[] {
    const found: FileLocation[] = [];
    const start = stateKeys.fileAt(digest, 0, "");
    const range = { start, end: `${stateKeys.fileAt(digest, 2 ** 47, "")}`, reverse: true };
    for (const [key, value] of this.#state.range({ ...range, limit: scannedMax })) {
      const [, , height = ""] = key.split("/");
      const indexedHeight = this.#readableHeight(Number.parseInt(height, 16), value);
      const path = Buffer.from(value).toString();
      const file = this.#fileAt(path, indexedHeight);
      if (file?.digest !== digest) continue;
      const { from = indexedHeight, until } = this.#archive.unchangedRange(path, indexedHeight);
      if (found.every((location) => location.path !== path || location.from !== from))
        found.push({ path, size: file.size, from, until: until ?? null });
    }
    const isCurrent = ({ until }: FileLocation): boolean => until === null;
    const past = found.filter((location) => !isCurrent(location));
    return [...found.filter(isCurrent), ...past].slice(0, resultsMax);
  }

  /** Returns `height`, or the first height that has all directories if those of the path were dropped. */
  #readableHeight(height: number, path: Uint8Array): number {
    const { directoriesFrom } = this.#archive;
    try {
      if (height < directoriesFrom) this.#fileAt(Buffer.from(path).toString(), height);
      return height;
    } catch (error) {
      if (error instanceof MissingNodeError) return directoriesFrom;
      throw error;
    }
  }

  /** Returns the files of the newest height that have this name, in any directory. */
  findByName(name: string): readonly NamedFile[] {
    return this.#scanNames(stateKeys.fileNamed(name, ""), () => true);
  }

  /** A small file of the newest height, by which mirrors can be compared. */
  get small(): NamedFile | undefined {
    const isSmall = ({ size }: NamedFile): boolean => size > 0 && size <= smallBytesMax;
    return this.#scanNames(stateKeys.fileNames(), isSmall)[0];
  }

  #scanNames(prefix: string, isWanted: (file: NamedFile) => boolean): readonly NamedFile[] {
    const found: NamedFile[] = [];
    const range = { start: prefix, end: `${prefix}~`, limit: scannedMax };
    for (const [, value] of this.#state.range(range)) {
      const path = Buffer.from(value).toString();
      const file = this.#fileAt(path, this.height);
      const named = file && { path, size: file.size, sha256: file.digest };
      if (named !== undefined && isWanted(named)) found.push(named);
      if (found.length === resultsMax) break;
    }
    return found;
  }

  #fileAt(path: string, height: number): Extract<Leaf, { kind: "file" }> | undefined {
    const [tree = "", ...names] = path.split("/");
    const record = this.#archive.height(height);
    const entry = record && this.#archive.entry(record, tree, names);
    return entry?.kind === "file" ? entry : undefined;
  }
}

function indexEntries(
  leaf: Leaf | undefined,
  { path, height }: { readonly path: string; readonly height: number },
): Entries {
  const value = Buffer.from(path);
  const name = path.slice(path.lastIndexOf("/") + 1);
  // The index by name covers only the newest height.
  if (leaf?.kind !== "file") return [[stateKeys.fileNamed(name, path), undefined]];
  return [
    [stateKeys.fileAt(leaf.digest, height, path), value],
    [stateKeys.fileNamed(name, path), value],
  ];
}
