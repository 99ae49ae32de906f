import { lstatSync, type Stats } from "node:fs";
import { toLocalTreeError } from "./local-error.ts";

/** Looks at single paths below a directory as a walk would see them: never through a symbolic link. */
export class LocalPaths {
  readonly #root: string;
  /** Path → whether it is a directory. Bound: the directories above the paths that one command looks at. */
  readonly #isDirectory = new Map<string, boolean>([["", true]]);

  constructor(root: string) {
    this.#root = root;
  }

  /** Returns `undefined` if the path does not exist. Throws LocalTreeError if that cannot be determined. */
  stat(path: string): Stats | undefined {
    const parent = path.slice(0, Math.max(0, path.lastIndexOf("/")));
    const isReachable = this.#isDirectory.get(parent) ?? this.stat(parent)?.isDirectory() === true;
    this.#isDirectory.set(parent, isReachable);
    const file = `${this.#root}/${path}`;
    try {
      return isReachable ? lstatSync(file, { throwIfNoEntry: false }) : undefined;
    } catch (error) {
      throw toLocalTreeError(file, error);
    }
  }
}
