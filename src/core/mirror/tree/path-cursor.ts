import type { Digest } from "../../base/index.ts";
import type { DirectoryStore } from "./directory.ts";
import type { Entry } from "./entry.ts";

/**
 * Looks up many paths, and remembers the directories of the last one. The paths of a change list then cost what the
 * budget of a commit charges for them: their new directories, not their depth.
 */
export class PathCursor {
  readonly #store: DirectoryStore;
  /** The steps of the last lookup that led to a directory. Bound: the depth of a path. */
  readonly #steps: { readonly from: Digest; readonly name: string; readonly entry: Entry }[] = [];

  constructor(store: DirectoryStore) {
    this.#store = store;
  }

  /** The entry at a path that is not empty, or `undefined`. Throws `MissingNodeError`. */
  lookup(root: Digest | undefined, names: readonly string[]): Entry | undefined {
    let from = root;
    let entry: Entry | undefined;
    for (const [depth, name] of names.entries()) {
      if (from === undefined) return undefined;
      entry = this.#step(depth, from, name);
      from = entry?.kind === "directory" ? entry.root : undefined;
    }
    return entry;
  }

  #step(depth: number, from: Digest, name: string): Entry | undefined {
    const known = this.#steps[depth];
    if (known?.from === from && known.name === name) return known.entry;
    const entry = this.#store.get(from, name);
    if (entry?.kind === "directory") this.#steps[depth] = { from, name, entry };
    return entry;
  }
}
