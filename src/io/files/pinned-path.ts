import { statSync } from "node:fs";
import { type FileSystem, StorageError } from "../ports/index.ts";
import { ignoreAbsent } from "./absence.ts";

/** Remembers which file or directory a path names. Open files outlive an unmount, but the path then leads elsewhere. */
export class PinnedPath {
  readonly #path: string;
  readonly #inode: string;

  constructor(path: string) {
    this.#path = path;
    this.#inode = inodeOf(path);
  }

  /** False also if the path cannot be examined. */
  get isUnchanged(): boolean {
    try {
      return inodeOf(this.#path) === this.#inode;
    } catch {
      return false;
    }
  }

  /** Returns a file system that opens, creates and deletes nothing once the path has changed. */
  guard(files: FileSystem): FileSystem {
    const verify = (): void => {
      try {
        if (inodeOf(this.#path) === this.#inode) return;
      } catch (error) {
        // The caller would take this ENOENT for the absence of its own file.
        ignoreAbsent(error);
      }
      const message = `${this.#path} is no longer the directory that this host opened: mount its volume, and start the host again`;
      throw new StorageError("STORAGE_WRITE_FAILED", message);
    };
    const verified =
      <Args extends unknown[], T>(operation: (...args: Args) => Promise<T>) =>
      async (...args: Args): Promise<T> => {
        verify();
        return operation(...args);
      };
    return {
      open: verified(files.open.bind(files)),
      mkdir: verified(files.mkdir.bind(files)),
      readdir: verified(files.readdir.bind(files)),
      unlink: verified(files.unlink.bind(files)),
      // This follows the creation of a file, and so notices a change in between.
      syncDirectory: verified(files.syncDirectory.bind(files)),
    };
  }
}

function inodeOf(path: string): string {
  const { dev, ino } = statSync(path, { bigint: true });
  return `${dev} ${ino}`;
}
