// Node's recursive watch and the libraries built on fs.watch use one inotify watch per file, which a large archive
// exceeds. This uses one per directory.

import { type FSWatcher, lstatSync, type Stats, statSync, watch } from "node:fs";
import { opendir } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { hasCode, messageOf } from "../../../core/base/index.ts";
import { parsePath } from "../../../core/mirror/index.ts";

/** More events than this mean a full scan. Linux queues twice as many, and Node does not report that it drops the rest. */
const eventsMax = 8192;
const pathsMax = 100_000;
const watchesMax = 200_000;

/** Relative paths that may have changed. A removed directory stands for everything in it. */
export type ChangedPaths = ReadonlySet<string> | "all";

type Excludes = (path: string, isDirectory: boolean) => boolean;

interface Watch {
  readonly watcher: FSWatcher;
  readonly identity: string;
  readonly subdirectories: Set<string>;
}

/** File systems reuse an inode number at once. */
const identityOf = (stat: Stats | undefined): string =>
  `${stat?.dev} ${stat?.ino} ${stat?.birthtimeMs}`;

/** Collects the paths that change in a directory. */
export class DirectoryWatcher {
  readonly #root: string;
  readonly #loadExcludes: () => Excludes;
  #excludes: Excludes = () => false;
  /** By relative path; the root is ".". Bound: `watchesMax`. */
  readonly #watches = new Map<string, Watch>();
  /** Paths of the events since the last poll. Bound: `eventsMax`. */
  #events: string[] = [];
  /** Bound: `pathsMax`. */
  #changed: Set<string> | "all" = "all";
  /** The last result of {@link take}. Bound: `pathsMax`. */
  #taken: ChangedPaths = "all";
  #rootIdentity = "";
  #problem: string | undefined;

  /** `loadExcludes` is called again whenever the rules may have changed. */
  constructor(root: string, loadExcludes: () => Excludes) {
    this.#root = root;
    this.#loadExcludes = loadExcludes;
  }

  /** Why some directory is not watched, if so. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Examines the events since the last call; the first call starts watching. Returns whether anything changed. */
  async poll(): Promise<boolean> {
    const events = this.#events;
    this.#events = [];
    // The root may be a link that a deployment switches, or a mount point. Neither causes an event.
    if (events.length >= eventsMax || identityOf(this.#stat(".")) !== this.#rootIdentity) {
      await this.restart();
      return true;
    }
    let hasChanged = false;
    for (const path of new Set(events)) if (await this.#examine(path)) hasChanged = true;
    return hasChanged;
  }

  /** Returns what changed since the last call. */
  take(): ChangedPaths {
    this.#taken = this.#changed;
    this.#changed = new Set();
    return this.#taken;
  }

  /** Watches everything anew, and counts everything as changed. */
  async restart(): Promise<void> {
    this.close();
    this.#changed = "all";
    this.#problem = undefined;
    this.#excludes = this.#loadExcludes();
    this.#rootIdentity = identityOf(this.#stat("."));
    await this.#watch(".");
  }

  close(): void {
    for (const { watcher } of this.#watches.values()) watcher.close();
    this.#watches.clear();
  }

  async #examine(path: string): Promise<boolean> {
    if (basename(path) === ".smaltiignore") return this.restart().then(() => true);
    const stat = this.#stat(path);
    const watched = this.#watches.get(path);
    if (watched?.identity === identityOf(stat)) return false;
    const isDirectory = stat?.isDirectory() === true;
    if (watched === undefined && this.#isExcluded(path, isDirectory)) return false;
    this.#unwatch(path);
    // No event names the files that only the previous directory of this name had.
    const wasListed = [this.#changed, this.#taken].some(
      (paths) => paths !== "all" && paths.has(path),
    );
    if (isDirectory && (watched !== undefined || wasListed)) this.#changed = "all";
    this.#add(path);
    if (isDirectory) await this.#watch(path);
    return true;
  }

  #add(path: string): void {
    if (this.#changed === "all") return;
    // A full scan reports the names that a tree cannot store.
    const isValid = parsePath(path).ok && !path.includes("\uFFFD");
    if (isValid && this.#changed.size < pathsMax) this.#changed.add(path);
    else this.#changed = "all";
  }

  /** Watches a directory before it lists it, so that no file is missed. */
  async #watch(directory: string): Promise<void> {
    try {
      this.#open(directory);
      for await (const entry of await opendir(join(this.#root, directory), { bufferSize: 1024 })) {
        const path = join(directory, entry.name);
        if (!entry.isDirectory()) this.#add(path);
        else if (!this.#isExcluded(path, true)) await this.#watch(path);
      }
    } catch (error) {
      if (!hasCode(error, "ENOENT", "ENOTDIR")) this.#problem = messageOf(error);
    }
  }

  #open(directory: string): void {
    this.#unwatch(directory);
    if (this.#watches.size >= watchesMax)
      throw new RangeError(`there are more than ${watchesMax} directories`);
    const identity = identityOf(this.#stat(directory));
    // Events about a directory itself carry the last name of its path, here ".".
    const watcher = watch(`${join(this.#root, directory)}/.`, (_, name) => {
      if (name !== null && name !== "." && this.#events.length < eventsMax)
        this.#events.push(join(directory, name));
    }).on("error", ({ message }) => {
      this.#problem = message;
    });
    this.#watches.get(dirname(directory))?.subdirectories.add(directory);
    this.#watches.set(directory, { watcher, identity, subdirectories: new Set() });
  }

  #unwatch(directory: string): void {
    const watched = this.#watches.get(directory);
    if (watched === undefined) return;
    for (const path of watched.subdirectories) this.#unwatch(path);
    watched.watcher.close();
    this.#watches.delete(directory);
    this.#watches.get(dirname(directory))?.subdirectories.delete(directory);
  }

  /** Errors are left to the publication, which reports them. */
  #stat(path: string): Stats | undefined {
    try {
      return path === "." ? statSync(this.#root) : lstatSync(join(this.#root, path));
    } catch {
      return undefined;
    }
  }

  /** Errors are left to the publication, which reports them. */
  #isExcluded(path: string, isDirectory: boolean): boolean {
    try {
      return this.#excludes(path, isDirectory);
    } catch {
      return false;
    }
  }
}
