import { compareText } from "../../../../core/base/index.ts";

/** Sorts items by path, if they arrive directory by directory, and the directories are sorted by prefix. */
export class PathOrder<T extends { readonly path: string }> {
  /** The next item is the last. Bound: the entries of the current directory and of those above it. */
  readonly #waiting: T[] = [];

  /** Takes the items of the directory at `prefix`. Returns the earlier items that come before all of them. */
  add(prefix: string, items: readonly T[]): readonly T[] {
    const start = this.#waiting.findLastIndex(({ path }) => compareText(path, prefix) > 0) + 1;
    const ready = this.#waiting.splice(start).reverse();
    for (const item of items.toSorted((a, b) => compareText(b.path, a.path)))
      this.#waiting.push(item);
    return ready;
  }

  /** Returns the remaining items, after the last directory. */
  end(): readonly T[] {
    return this.#waiting.splice(0).reverse();
  }
}
