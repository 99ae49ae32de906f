import { lstatSync, type Stats } from "node:fs";
import { toLocalTreeError } from "./local-error.ts";
import type { Selection } from "./select/selection.ts";

/** Looks at single paths below a directory as a walk would see them: through a link only if `selection` follows it. */
export class LocalPaths {
  readonly #root: string;
  readonly #selection: Selection | undefined;
  /** Path → whether it is a directory. Bound: the directories above the paths that one command looks at. */
  readonly #isDirectory = new Map<string, boolean>([["", true]]);

  constructor(root: string, selection?: Selection) {
    this.#selection = selection;
    this.#root = root;
  }

  /** Returns `undefined` if the path does not exist or is left out. Throws LocalTreeError if that cannot be determined. */
  stat(path: string): Stats | undefined {
    const parent = path.slice(0, Math.max(0, path.lastIndexOf("/")));
    const isReachable = this.#isDirectory.get(parent) ?? this.stat(parent)?.isDirectory() === true;
    this.#isDirectory.set(parent, isReachable);
    const file = `${this.#root}/${path}`;
    try {
      const stat = isReachable ? lstatSync(file, { throwIfNoEntry: false }) : undefined;
      return stat && this.#selection ? this.#selection.stat(path) : stat;
    } catch (error) {
      throw toLocalTreeError(file, error);
    }
  }
}
