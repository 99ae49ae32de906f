import { assert, compareText, type Digest } from "../../../core/base/index.ts";
import {
  applyChanges,
  type Change,
  type Difference,
  DirectoryStore,
  type Leaf,
} from "../../../core/mirror/index.ts";

/** Returns the root of the tree that local leaves form, and adds its nodes to `nodes`. */
export function rootOfLeaves(
  leaves: ReadonlyMap<string, { readonly leaf: Leaf }>,
  /** Bound: the nodes of one local tree; lives for one call. */
  nodes = new Map<Digest, Uint8Array>(),
): Digest | undefined {
  const store = new DirectoryStore(
    (root) => nodes.get(root),
    (root, node) => nodes.set(root, node),
  );
  const changes: Change[] = [];
  for (const [path, { leaf }] of leaves) changes.push({ path, leaf, expect: "anything" });
  const result = applyChanges(store, undefined, changes);
  assert(result.kind === "applied", "a directory's paths do not collide");
  return result.root;
}

/** Returns the differences between an absent tree and local leaves, depth first in name order. */
export function additionsOf(leaves: ReadonlyMap<string, { readonly leaf: Leaf }>): Difference[] {
  // NUL sorts before every character of a name, so the paths below a directory stay together.
  const rows = [...leaves].map(([path, { leaf }]) => ({
    key: path.replaceAll("/", "\0"),
    path,
    leaf,
  }));
  rows.sort((a, b) => compareText(a.key, b.key));
  return rows.map(({ path, leaf }) => ({ path, before: undefined, after: leaf }));
}
