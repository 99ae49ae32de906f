import { splitPattern, treeCovers } from "../update/policy.ts";

/** How much of a path and everything below it is mirrored. */
export type Coverage = "all" | "part" | "none";

/** The patterns that cover one tree. */
interface Scope {
  readonly tree: string;
  readonly isWhole: boolean;
  readonly paths: ReadonlySet<string>;
  readonly lengths: readonly number[];
}

/** The content that a mirror stores: everything, or selected trees and paths. */
export class MirroredSet {
  readonly patterns: readonly string[];
  readonly #parsed: readonly { readonly tree: string; readonly path: string | undefined }[];
  /** For the tree of the last {@link has}, which callers ask for every file of an update. */
  #scope: Scope | undefined;

  /** `patterns` are tree names, prefixes that end in `*`, or `TREE/PATH`. Without any, everything is mirrored. */
  constructor(patterns: readonly string[] = []) {
    this.patterns = patterns;
    this.#parsed = patterns.map(splitPattern);
  }

  get isAll(): boolean {
    return this.patterns.length === 0;
  }

  /** How much of a path of a tree, and everything below it, is mirrored. The empty path is the whole tree. */
  coverage(tree: string, path: string): Coverage {
    if (this.isAll) return "all";
    const matches = this.#parsed.flatMap((pattern) => {
      if (!treeCovers(pattern.tree, tree)) return [];
      if (
        pattern.path === undefined ||
        path === pattern.path ||
        path.startsWith(`${pattern.path}/`)
      )
        return "all";
      return path === "" || pattern.path.startsWith(`${path}/`) ? "part" : [];
    });
    return matches.includes("all") ? "all" : (matches[0] ?? "none");
  }

  /** Whether the file at a path of a tree is mirrored. */
  has(tree: string, path: string): boolean {
    if (this.isAll) return true;
    const { isWhole, paths, lengths } = this.#scopeIn(tree);
    const isAbove = (length: number): boolean =>
      (length === path.length || path[length] === "/") && paths.has(path.slice(0, length));
    return isWhole || lengths.some(isAbove);
  }

  #scopeIn(tree: string): Scope {
    if (this.#scope?.tree === tree) return this.#scope;
    const covering = this.#parsed.filter((pattern) => treeCovers(pattern.tree, tree));
    const paths = new Set(covering.flatMap(({ path }) => path ?? []));
    const lengths = [...new Set([...paths].map(({ length }) => length))];
    this.#scope = {
      tree,
      isWhole: covering.some(({ path }) => path === undefined),
      paths,
      lengths,
    };
    return this.#scope;
  }
}

/** The paths to which a walk is limited. */
export type PathSet = Pick<MirroredSet, "isAll" | "coverage">;
