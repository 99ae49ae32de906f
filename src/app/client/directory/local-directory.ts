import {
  appendFileSync,
  closeSync,
  constants,
  copyFileSync,
  fsyncSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  renameSync,
  rmdirSync,
  rmSync,
  type Stats,
  symlinkSync,
  unlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";
import { hasCode, limits } from "../../../core/base/index.ts";
import { directoriesAbove, scratchName } from "../local/index.ts";
import { isUnsupported } from "./abilities.ts";
import { ExportError } from "./export-error.ts";

/** What may be removed to make way: nothing, directories without files, or anything. */
export type Clearance = "nothing" | "empty" | "anything";

interface DirectoryOptions {
  readonly clears: Clearance;
  /** Called before a file or link is replaced, added or removed. */
  readonly beforeChange?: (() => void) | undefined;
}

/** Returns `undefined` only if a path is absent. A synchronous call costs a fraction of a trip to the thread pool. */
export function lstatIfPresent(path: string): Stats | undefined {
  return lstatSync(path, { throwIfNoEntry: false });
}

/**
 * An existing directory. Each method checks the parents of its path and acts in one synchronous step, so none follows a
 * link or changes anything outside. They throw {@link ExportError}, and the errors of the file system.
 */
export class LocalDirectory {
  readonly root: string;
  readonly #options: DirectoryOptions;

  constructor(root: string, options: DirectoryOptions) {
    this.root = root;
    this.#options = options;
  }

  /** Whether the user has allowed deletions. */
  get mayDelete(): boolean {
    return this.#options.clears !== "nothing";
  }

  pathOf(path: string): string {
    if (/(^|\/)\.\.(\/|$)/.test(path))
      throw new ExportError(
        "UNSAFE_TARGET",
        `${JSON.stringify(path)} may lead out of ${this.root}; use a path without ".."`,
      );
    return join(this.root, path);
  }

  /** Returns `undefined` if the path does not exist, or only through a link. */
  stat(path: string): Stats | undefined {
    const isReachable = directoriesAbove(path).every((parent) => this.lstat(parent)?.isDirectory());
    return isReachable ? this.lstat(path) : undefined;
  }

  /** Creates the directories above a path. Returns whether its own directory is new. */
  makeParents(path: string): boolean {
    let isNew = false;
    for (const parent of directoriesAbove(path)) {
      const stat = this.lstat(parent);
      if (stat?.isDirectory()) continue;
      if (stat !== undefined) this.#clearFile(parent);
      this.beforeNaming?.(parent);
      mkdirSync(this.pathOf(parent), { recursive: true });
      isNew = true;
    }
    return isNew;
  }

  /**
   * Moves a finished file or link to a path, in place of any file, link, pipe, socket or device. Returns the status that
   * it had just before it got that name.
   */
  moveIn(source: string, path: string): Stats {
    const stat = lstatSync(source);
    this.#options.beforeChange?.();
    this.makeParents(path);
    if (this.lstat(path)?.isDirectory()) this.#clearDirectory(path);
    this.beforeNaming?.(path);
    try {
      renameSync(source, this.pathOf(path));
      return stat;
    } catch (error) {
      if (!hasCode(error, "EXDEV")) throw error;
    }
    // The name repeats in the next run, which thus removes what a crash leaves.
    const beside = join(dirname(path), scratchName(`${basename(dirname(source))}/${path}`));
    return moveAcross(source, { via: this.pathOf(beside), to: this.pathOf(path) });
  }

  /** Removes anything but a directory, and the directories that are then empty. Returns whether it existed. */
  remove(path: string): boolean {
    if (this.stat(path)?.isDirectory() !== false) return false;
    this.#options.beforeChange?.();
    unlinkSync(this.pathOf(path));
    for (const parent of directoriesAbove(path).reverse())
      if (!removeIfEmpty(this.pathOf(parent))) break;
    return true;
  }

  /** Looks at a path whose parents are known to be directories. */
  protected lstat(path: string): Stats | undefined {
    return lstatIfPresent(this.pathOf(path));
  }

  /** Called before a path is created or replaced. */
  protected beforeNaming?(path: string): void;

  #clearFile(path: string): void {
    const file = this.pathOf(path);
    if (this.#options.clears !== "anything")
      throw new ExportError(
        "UNSAFE_TARGET",
        `${file} is in the way: it is not a directory (links are not followed); remove it`,
      );
    unlinkSync(file);
  }

  #clearDirectory(path: string): void {
    const directory = this.pathOf(path);
    const { clears } = this.#options;
    if (clears === "anything") rmSync(directory, { recursive: true });
    else if (clears === "nothing" || !removeIfWithoutFiles(directory))
      throw new ExportError(
        "UNSAFE_TARGET",
        `${directory} is a directory where a file belongs; remove it`,
      );
  }
}

/** Removes a directory. Returns false if that fails, as it does for one with entries and for a mount point. */
export function removeIfEmpty(directory: string): boolean {
  try {
    rmdirSync(directory);
    return true;
  } catch {
    return false;
  }
}

function removeIfWithoutFiles(directory: string): boolean {
  return (
    readdirSync(directory, { withFileTypes: true }).every(
      (entry) => entry.isDirectory() && removeIfWithoutFiles(join(directory, entry.name)),
    ) && removeIfEmpty(directory)
  );
}

/** Moves a file or link to another file system: copies it to `via` there, and renames the copy. */
function moveAcross(
  source: string,
  { via, to }: { readonly via: string; readonly to: string },
): Stats {
  const stat = lstatSync(source);
  removeFile(via);
  try {
    if (stat.isSymbolicLink()) symlinkSync(readlinkSync(source, "buffer"), via);
    else copyDurably(source, via);
    lutimesSync(via, stat.atime, stat.mtime);
    const copied = lstatSync(via);
    renameSync(via, to);
    unlinkSync(source);
    return copied;
  } finally {
    removeFile(via);
  }
}

/** The gate for local copies. Like a download, a large one is synced. No later run may adopt `temporary`. */
export function copyDurably(source: string, temporary: string): void {
  try {
    copyFileSync(source, temporary, constants.COPYFILE_EXCL | constants.COPYFILE_FICLONE);
  } catch (error) {
    // That call also sets the mode.
    if (!isUnsupported(error)) throw error;
    copyBytes(source, temporary);
  }
  if (lstatSync(temporary).size > limits.packedBlobBytesMax) syncPath(temporary);
}

function copyBytes(source: string, temporary: string): void {
  writeFileSync(temporary, "", { flag: "wx", mode: lstatSync(source).mode });
  const [from, buffer] = [openSync(source, "r"), Buffer.allocUnsafe(limits.blobChunkBytes)];
  try {
    for (let length = readSync(from, buffer); length > 0; length = readSync(from, buffer))
      appendFileSync(temporary, buffer.subarray(0, length));
  } finally {
    closeSync(from);
  }
}

/** Removes a scratch file or link, if it exists. */
export function removeFile(file: string): void {
  if (lstatIfPresent(file) !== undefined) unlinkSync(file);
}

/** Makes a file, or the names in a directory, durable. */
export function syncPath(path: string): void {
  const fd = openSync(path, "r");
  try {
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
}
