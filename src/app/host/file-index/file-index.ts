import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { bigEndian, type Digest, readBigEndian } from "../../../core/base/index.ts";
import {
  type ChangeList,
  type HeightRecord,
  type Leaf,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { ChangeLists } from "../content/index.ts";
import type { FilePlace, NamedFile } from "../gateway/index.ts";
import type { Archive } from "../store/index.ts";

type Entries = [string, Uint8Array | undefined][];

/** Entries written at once. */
const writtenAtOnce = 2048;
/** Most places in an answer, and entries that are looked at for them. */
const [placesMax, triedMax] = [10, 200];
/** Longest file that counts as small, bytes. */
const smallBytesMax = 65_536;

/**
 * Finds published files by their digest or name. It follows the complete heights, apart from the replicated state. What
 * it finds is a hint: answers are compared with the trees, and clients verify them. A file takes some 50 µs and 700 bytes,
 * so a host makes the index only once somebody asks.
 */
export class FileIndex {
  readonly #state: StateStore;
  readonly #archive: Archive;
  readonly #lists: ChangeLists;
  readonly #isStopped: () => boolean;
  readonly #complete: () => number;
  #running: Promise<void> | undefined;

  constructor(parts: {
    readonly state: StateStore;
    readonly archive: Archive;
    readonly lists: ChangeLists;
    readonly isStopped: () => boolean;
    /** The newest height whose content is complete here. */
    readonly complete: () => number;
  }) {
    this.#state = parts.state;
    this.#archive = parts.archive;
    this.#lists = parts.lists;
    this.#isStopped = parts.isStopped;
    this.#complete = parts.complete;
  }

  /** Newest height whose files are in the index. */
  get height(): number {
    const stored = this.#state.get(stateKeys.indexed);
    return stored === undefined ? 0 : readBigEndian(stored);
  }

  /** Adds the files of new heights, if anybody ever asked for files. */
  async advance(): Promise<void> {
    if (this.#state.get(stateKeys.indexed) !== undefined) await this.#reach();
  }

  /** Makes the index if there is none. Returns whether it is complete, now or within so many milliseconds. */
  async ready(waitMs: number): Promise<boolean> {
    const wanted = this.#complete();
    if (this.height < wanted)
      await Promise.race([this.#reach(), sleep(waitMs, undefined, { ref: false })]);
    return this.height >= wanted;
  }

  #reach(): Promise<void> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<void> {
    // After a refounding, the network continues from an earlier height.
    if (this.height > this.#complete()) this.#store([], this.#complete());
    while (this.height < this.#complete() && !this.#isStopped()) {
      const next = this.height + 1;
      const record = this.#archive.height(next);
      const list = record && (await this.#changesOf(record));
      if (list === undefined) await this.#addAll(this.#complete());
      else await this.#add(list.changes, { tree: list.tree, height: next });
    }
  }

  /** The changes that led to a height; `undefined` if their list is not kept here. */
  async #changesOf(
    record: HeightRecord,
  ): Promise<Pick<ChangeList, "tree" | "changes"> | undefined> {
    if (record.changes === undefined) return { tree: "", changes: [] };
    const list = await this.#lists.read(record.changes).catch(() => undefined);
    const read = list && (await runInSlices(list.read()));
    return read?.ok === true ? read.value : undefined;
  }

  async #add(
    changes: ChangeList["changes"],
    { tree, height }: { readonly tree: string; readonly height: number },
  ): Promise<void> {
    let entries: Entries = [];
    for (const { path, leaf } of changes) {
      entries.push(...entriesOf(leaf, { path: `${tree}/${path}`, height }));
      if (entries.length < writtenAtOnce) continue;
      this.#state.write(entries);
      entries = [];
      await setImmediate();
    }
    this.#store(entries, height);
  }

  /** Adds every file of a height: this host began there, or its data are of a release without the index. */
  async #addAll(height: number): Promise<void> {
    const directories = [{ root: this.#archive.height(height)?.trees, path: "" }];
    for (let at = directories.pop(); at !== undefined; at = directories.pop()) {
      if (this.#isStopped()) return;
      const { path } = at;
      const entries: Entries = [];
      for (const { name, entry } of await runInSlices(this.#archive.directories.listing(at.root)))
        if (entry.kind === "directory")
          directories.push({ root: entry.root, path: `${path}${name}/` });
        else entries.push(...entriesOf(entry, { path: `${path}${name}`, height }));
      if (entries.length > 0) this.#state.write(entries);
    }
    this.#store([], height);
  }

  #store(entries: Entries, height: number): void {
    this.#state.write([...entries, [stateKeys.indexed, bigEndian(height, 6)]]);
  }

  /** Where a file with these bytes is, and then where it was, the newest places first. */
  find(digest: Digest): readonly FilePlace[] {
    const found: FilePlace[] = [];
    const start = stateKeys.fileAt(digest, 0, "");
    const range = { start, end: `${stateKeys.fileAt(digest, 2 ** 47, "")}`, reverse: true };
    for (const [key, value] of this.#state.range({ ...range, limit: triedMax })) {
      const [, , height = ""] = key.split("/");
      const at = Number.parseInt(height, 16);
      const path = Buffer.from(value).toString();
      const file = this.#fileAt(path, at);
      if (file?.digest !== digest) continue;
      const { from = at, until } = this.#archive.lifeOf(path, at);
      if (found.every((one) => one.path !== path || one.from !== from))
        found.push({ path, size: file.size, from, until: until ?? null });
    }
    const isNow = ({ until }: FilePlace): boolean => until === null;
    const past = found.filter((one) => !isNow(one));
    return [...found.filter(isNow), ...past].slice(0, placesMax);
  }

  /** The newest files with this name, in all directories. */
  named(name: string): readonly NamedFile[] {
    return this.#newest(stateKeys.fileNamed(name, ""), () => true);
  }

  /** A small file of the newest height, by which mirrors can be compared. */
  get small(): NamedFile | undefined {
    const isSmall = ({ size }: NamedFile): boolean => size > 0 && size <= smallBytesMax;
    return this.#newest(stateKeys.fileNames(), isSmall)[0];
  }

  #newest(prefix: string, isWanted: (file: NamedFile) => boolean): readonly NamedFile[] {
    const found: NamedFile[] = [];
    const range = { start: prefix, end: `${prefix}~`, limit: triedMax };
    for (const [, value] of this.#state.range(range)) {
      const path = Buffer.from(value).toString();
      const file = this.#fileAt(path, this.height);
      const named = file && { path, size: file.size, sha256: file.digest };
      if (named !== undefined && isWanted(named)) found.push(named);
      if (found.length === placesMax) break;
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

function entriesOf(
  leaf: Leaf | undefined,
  { path, height }: { readonly path: string; readonly height: number },
): Entries {
  const value = Buffer.from(path);
  const name = path.slice(path.lastIndexOf("/") + 1);
  // Names are only those of the newest height.
  if (leaf?.kind !== "file") return [[stateKeys.fileNamed(name, path), undefined]];
  return [
    [stateKeys.fileAt(leaf.digest, height, path), value],
    [stateKeys.fileNamed(name, path), value],
  ];
}
