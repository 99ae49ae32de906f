import { partsOf, treeCovers } from "../update/policy.ts";

/** How much is held of a path and everything below it. */
export type Part = "all" | "part" | "none";

/** The content that a mirror holds: everything, or some trees and some paths in trees. */
export class Holding {
  readonly patterns: readonly string[];
  readonly #parts: readonly { readonly tree: string; readonly path: string | undefined }[];

  /** `patterns`: names of trees, prefixes that end in `*`, or `TREE/PATH`. Without any, everything is held. */
  constructor(patterns: readonly string[] = []) {
    this.patterns = patterns;
    this.#parts = patterns.map(partsOf);
  }

  get isAll(): boolean {
    return this.patterns.length === 0;
  }

  /** How much is held of a path of a tree and everything below it. The empty path is the whole tree. */
  at(tree: string, path: string): Part {
    if (this.isAll) return "all";
    const found = this.#parts.flatMap((one) => {
      if (!treeCovers(one.tree, tree)) return [];
      if (one.path === undefined || path === one.path || path.startsWith(`${one.path}/`))
        return "all";
      return path === "" || one.path.startsWith(`${path}/`) ? "part" : [];
    });
    return found.includes("all") ? "all" : (found[0] ?? "none");
  }

  /** True if the file at a path of a tree is held. */
  has(tree: string, path: string): boolean {
    return this.at(tree, path) === "all";
  }
}
