// The arguments that name a part of a tree, for the commands that change one.

import { isStagingTreeName, releasedTreeName } from "../../../core/mirror/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";
import { joinTreePath } from "../publish/index.ts";
import { checkTree } from "../view/index.ts";

/** A parsed `TREE[/PATH]`. */
export interface TreeAddress {
  readonly tree: string;
  /** Without a final slash; empty for the whole tree. */
  readonly path: string;
  /** The path with its final slash, if the user wrote one to ask for a directory. */
  readonly writtenPath: string;
}

/** Parses `TREE[/PATH]`. Throws USAGE. */
export function parseAddress(text: string): TreeAddress {
  const [tree = "", ...names] = text.split("/");
  // An absolute path is a local one, or the result of an unset variable.
  checkTree(tree || text);
  if (isStagingTreeName(tree))
    throw new ConfigError(
      "USAGE",
      `${tree} is the name of a staging tree, which is temporary; publish to ${releasedTreeName(tree)}`,
    );
  const writtenPath = names.join("/");
  return { tree, path: joinTreePath(writtenPath.replace(/\/$/, ""), ""), writtenPath };
}

/** Parses `TREE[@HEIGHT][/PATH]`. `at` is a height, or the name of a snapshot. Throws USAGE. */
export function parseSource(text: string): TreeAddress & { readonly at: string | undefined } {
  const [, tree, at, rest] = /^([^/@]*)@([^/]*)(.*)$/s.exec(text) ?? [];
  return { ...parseAddress(at === undefined ? text : `${tree}${rest}`), at };
}
