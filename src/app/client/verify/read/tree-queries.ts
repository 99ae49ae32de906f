// Queries that fetch only the directory nodes that they need, one level in each request. Their cost follows the result,
// not the size of the tree.

import type { Digest } from "../../../../core/base/index.ts";
import { sha256Text } from "../../../../core/crypto/index.ts";
import {
  type Descent,
  type Difference,
  type DirectoryNode,
  type Entry,
  type Leaf,
  nibble,
  sameLeaf,
} from "../../../../core/mirror/index.ts";
import { PathOrder } from "./path-order.ts";
import {
  type DirectoryChange,
  type NodeClient,
  namesOf,
  type Roots,
  type WalkOptions,
  walkRemoteChanges,
} from "./walk-remote-changes.ts";

const leafOf = (entry: Entry | undefined): Leaf | undefined =>
  entry?.kind === "directory" ? undefined : entry;

/** Whether the two sides are not the same. */
export function differs({ before, after }: Difference): boolean {
  return before === undefined || after === undefined ? before !== after : !sameLeaf(before, after);
}

/** Returns the differences between the files and links that are directly in a directory. */
export function differencesIn(change: DirectoryChange): readonly Difference[] {
  const { prefix, before, after } = change;
  return namesOf(change)
    .map((name) => ({
      path: prefix + name,
      before: leafOf(before.get(name)),
      after: leafOf(after.get(name)),
    }))
    .filter(differs);
}

/** Yields the differences between two directories in groups, sorted by path. */
export async function* streamDifferences(
  client: NodeClient,
  roots: Roots,
  options?: WalkOptions,
): AsyncGenerator<readonly Difference[]> {
  const order = new PathOrder<Difference>();
  for await (const change of walkRemoteChanges(client, roots, options))
    yield order.add(change.prefix, differencesIn(change));
  yield order.end();
}

/** A path that is being looked up. */
interface Lookup {
  readonly path: string;
  readonly names: readonly string[];
  /** The number of names that were found. */
  readonly depth: number;
  /** The next node to read, and its depth in the trie of its directory. */
  readonly node: Digest;
  readonly trieDepth: number;
}

function step(lookup: Lookup, node: DirectoryNode): Lookup | Descent {
  const name = lookup.names[lookup.depth] ?? "";
  const depth = lookup.depth + 1;
  if (node.kind === "inner") {
    const child = node.children[nibble(sha256Text(name), lookup.trieDepth)];
    return child
      ? { ...lookup, node: child.root, trieDepth: lookup.trieDepth + 1 }
      : { entry: undefined, depth };
  }
  const entry = node.entries.find((one) => one.name === name)?.entry;
  if (entry?.kind !== "directory" || depth === lookup.names.length) return { entry, depth };
  return { ...lookup, depth, node: entry.root, trieDepth: 0 };
}

/** Follows many paths below a directory, each to its end or to its first component that is not a directory. */
export async function fetchDescents(
  client: NodeClient,
  root: Digest,
  paths: readonly string[],
): Promise<ReadonlyMap<string, Descent>> {
  const descents = new Map<string, Descent>();
  let level: readonly Lookup[] = paths.map((path) => ({
    path,
    names: path.split("/"),
    depth: 0,
    node: root,
    trieDepth: 0,
  }));
  while (level.length > 0) {
    const read = await client.fetchNodes(level.map(({ node }) => node));
    level = level.flatMap((lookup) => {
      const next = step(lookup, read(lookup.node));
      if ("node" in next) return [next];
      descents.set(lookup.path, next);
      return [];
    });
  }
  return descents;
}

/** Nodes that a count reads together. */
const countedNodesMax = 4096;

/** Counts the files and links below a directory. It may stop early, with a lower bound of at least `enough`. */
export async function countLeaves(
  client: NodeClient,
  root: Digest,
  enough: number,
): Promise<number> {
  // Each entry of a pending subtree is a leaf, or a directory that has one.
  const pending = [{ root, count: 1 }];
  let lowerBound = 1;
  while (pending.length > 0 && lowerBound < enough) {
    const level = pending.splice(-countedNodesMax);
    const digests = level.map((subtree) => subtree.root);
    const read = await client.fetchNodes(digests, { isTransient: true });
    for (const subtree of level) {
      const { leaves, below } = contentsOf(read(subtree.root));
      lowerBound += below.reduce((sum, { count }) => sum + count, leaves - subtree.count);
      pending.push(...below);
    }
  }
  return lowerBound;
}

function contentsOf(node: DirectoryNode): {
  readonly leaves: number;
  readonly below: readonly { readonly root: Digest; readonly count: number }[];
} {
  if (node.kind === "inner")
    return { leaves: 0, below: node.children.flatMap((child) => child ?? []) };
  const below = node.entries.flatMap(({ entry }) => (entry.kind === "directory" ? [entry] : []));
  return { leaves: node.entries.length - below.length, below };
}
