import { lstatSync, type Stats, statSync } from "node:fs";
import { basename, join, relative } from "node:path";
import type { Warn } from "../changes/index.ts";
import type { FilterRule } from "../local/index.ts";
import {
  compileRsyncPattern,
  directoriesAbove,
  ignoreFileName,
  isWithin,
  realPath,
  warnOnce,
} from "../local/index.ts";
import { filesOpenForWriting } from "./open-files.ts";

/** The names under which rsync, browsers, FTP servers, editors and others write a file before they rename it. */
const temporaryName =
  /\.(part|partial|filepart|crdownload|opdownload|aria2|tmp)$|^\..+\.(?!backup|config|sample|sha\d+)[A-Za-z0-9]{6}$|^\..+\.sw[a-p]$|^\.(~tmp~$|rsync-partial$|nfs[0-9a-f]{8}|fuse_hidden|goutputstream-|pureftpd-upload\.|in\..+\.$)/;
/** Unfinished files that are tracked at once. */
const trackedMax = 10_000;

interface UnfinishedOptions {
  readonly directory: string;
  /** A file counts as complete once it has been unchanged for this long. */
  readonly quietMs: number;
  /** Files and directories that this process writes. */
  readonly ownPaths: readonly string[];
  readonly rules: readonly FilterRule[] | undefined;
  readonly followsLinks: boolean;
  readonly warn: Warn;
}

/** Decides which files of a watched directory are not meant to be published, or not yet. */
export class UnfinishedFiles {
  readonly #options: UnfinishedOptions;
  readonly #warn: Warn;
  readonly #isRequested: (path: string, isDirectory: boolean) => boolean;
  /** Bound: the files that this process and its pipeline have open. */
  #own: readonly string[] = [];
  /** Files that the others no longer wait for. Bound: twice `trackedMax`. */
  readonly #postponed = new Set<string>();

  constructor(options: UnfinishedOptions) {
    this.#options = options;
    this.#warn = warnOnce(options.warn);
    // `--include '*'` does not ask for temporary files.
    const includes = options.rules?.filter(
      ({ action, pattern }) => action === "include" && /[^*/]$/.test(pattern),
    );
    const tests = includes?.map(({ pattern }) => compileRsyncPattern(pattern)) ?? [];
    this.#isRequested = (path, isDirectory) => tests.some((matches) => matches(path, isDirectory));
  }

  /** Finds this process's own files, such as its redirected output. Publishing those would change them again. */
  async findOwnFiles(): Promise<void> {
    const { directory, ownPaths } = this.#options;
    const root = realPath(directory);
    const named = ownPaths
      .filter((path) => isWithin(path, root))
      .map((path) => relative(root, realPath(path)));
    this.#own = [...named.filter(Boolean), ...(await filesOpenForWriting(root, "self"))];
    for (const path of this.#own)
      this.#warn(`${JSON.stringify(path)} is not published, because this command writes it`);
  }

  /** Whether a change of this path is no reason to publish, or to wait. */
  readonly ignores = (path: string): boolean =>
    this.#postponed.has(path) || this.#own.some((own) => `${path}/`.startsWith(`${own}/`));

  /** Whether a path is left out for now. */
  readonly defers = (path: string): boolean => {
    if (this.ignores(path)) return true;
    const temporary = [...directoriesAbove(path), path].find((part) => {
      const [name, isDirectory] = [basename(part), part !== path];
      return (
        temporaryName.test(name) &&
        (!isDirectory || name.startsWith(".")) &&
        !this.#isRequested(part, isDirectory)
      );
    });
    const stat = temporary === undefined ? undefined : this.#stat(path);
    if (stat === undefined || stat.isDirectory()) return false;
    this.#warn(
      `${JSON.stringify(temporary)} is not published, because it has the name of a temporary file; rename it, or name it with --include`,
    );
    return true;
  };

  /** Returns the paths that are open for writing, or have changed since the quiet time before `readMs`. */
  async among(paths: Iterable<string>, readMs: number = Date.now()): Promise<readonly string[]> {
    const { quietMs } = this.#options;
    const root = realPath(this.#options.directory);
    const open = await filesOpenForWriting("/");
    const unfinished: string[] = [];
    for (const path of paths) {
      const file = join(root, path);
      const isOpen = open.has((this.#follows(path) ? realPath(file) : file).slice(1));
      if (isOpen)
        this.#warn(
          `${JSON.stringify(path)} is open for writing; the directory is published once it is closed`,
        );
      const changedMs = this.#stat(path)?.ctimeMs ?? 0;
      // A file server's clock may be ahead.
      const isRecent = changedMs > readMs - quietMs && changedMs < Date.now() + quietMs;
      if ((isOpen || isRecent) && unfinished.push(path) === trackedMax) break;
    }
    return unfinished;
  }

  /** Lets the rest of the directory be published without these files. */
  postpone(paths: readonly string[]): void {
    for (const path of this.#postponed.size < trackedMax ? paths : []) {
      // Half an ignore file would publish what the rest of it lists.
      if (path.endsWith("/") || basename(path) === ignoreFileName) continue;
      this.#postponed.add(path);
      this.#warn(
        `${JSON.stringify(path)} is still being written, so the other files no longer wait for it`,
      );
    }
  }

  /** Returns whether a postponed file has been finished. */
  async releaseFinished(): Promise<boolean> {
    const before = this.#postponed.size;
    const left = new Set(before === 0 ? [] : await this.among(this.#postponed));
    for (const path of this.#postponed) if (!left.has(path)) this.#postponed.delete(path);
    return this.#postponed.size < before;
  }

  #follows(path: string): boolean {
    return this.#options.followsLinks || basename(path) === ignoreFileName;
  }

  /** Errors are left to the publication, which reports them. */
  #stat(path: string): Stats | undefined {
    try {
      return (this.#follows(path) ? statSync : lstatSync)(join(this.#options.directory, path));
    } catch {
      return undefined;
    }
  }
}
