import { type BigIntStats, fstatSync, statSync } from "node:fs";
import { hasCode } from "../../core/base/index.ts";
import { type FileSystem, StorageError } from "../ports/index.ts";

/** Remembers which file or directory a path names. Open files outlive an unmount, but the path then leads elsewhere. */
export class PinnedPath {
  readonly #path: string;
  readonly #inode: string;

  /** `fd`: the descriptor with which the path was opened, if there is one. */
  constructor(path: string, fd?: number) {
    this.#path = path;
    this.#inode = fd === undefined ? inodeOf(path) : identify(fstatSync(fd, { bigint: true }));
  }

  /** False also if the path cannot be examined. */
  get isUnchanged(): boolean {
    try {
      return inodeOf(this.#path) === this.#inode;
    } catch {
      return false;
    }
  }

  /** Throws STORAGE_WRITE_FAILED if the path has changed: a restart would not find what is written now. */
  verify(): void {
    try {
      if (inodeOf(this.#path) === this.#inode) return;
    } catch (error) {
      // The caller would take this ENOENT for the absence of its own file.
      if (!hasCode(error, "ENOENT")) throw error;
    }
    const message = `${this.#path} was moved, replaced or unmounted after this host opened it: make sure that it is in place, and start the host again`;
    throw new StorageError("STORAGE_WRITE_FAILED", message);
  }

  /** Returns a file system that opens, creates and deletes nothing once the path has changed. */
  guard(files: FileSystem): FileSystem {
    const verified =
      <Args extends unknown[], T>(operation: (...args: Args) => Promise<T>) =>
      async (...args: Args): Promise<T> => {
        this.verify();
        return operation(...args);
      };
    return {
      open: verified(files.open.bind(files)),
      mkdir: verified(files.mkdir.bind(files)),
      readdir: verified(files.readdir.bind(files)),
      unlink: verified(files.unlink.bind(files)),
      rename: verified(files.rename.bind(files)),
      // This follows the creation of a file, and so notices a change in between.
      syncDirectory: verified(files.syncDirectory.bind(files)),
    };
  }
}

function inodeOf(path: string): string {
  return identify(statSync(path, { bigint: true }));
}

function identify({ dev, ino }: BigIntStats): string {
  return `${dev} ${ino}`;
}
