// Queries that fetch only the directory nodes that they need, one level in each request. Their cost follows the result,
// not the size of the tree.

import { compareText, type Digest } from "../../../../core/base/index.ts";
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
import type { MirrorClient } from "./mirror-client.ts";

type Client = Pick<MirrorClient, "fetchNodes">;
type ReadNode = (digest: Digest) => DirectoryNode;

/** One version of a directory, while its trie is read. */
interface Side {
  /** Nodes to read next. */
  nodes: readonly Digest[];
  /** Bound: the entries of one directory; lives for one query. */
  readonly entries: Map<string, Entry>;
}

/** Two versions of a directory. */
interface Comparison {
  readonly prefix: string;
  readonly before: Side;
  readonly after: Side;
}

const rootOf = (entry: Entry | undefined): Digest | undefined =>
  entry?.kind === "directory" ? entry.root : undefined;
const leafOf = (entry: Entry | undefined): Leaf | undefined =>
  entry?.kind === "directory" ? undefined : entry;

function comparisonsOf(
  prefix: string,
  before: Digest | undefined,
  after: Digest | undefined,
): Comparison[] {
  const sideOf = (root: Digest | undefined): Side => ({
    nodes: root === undefined ? [] : [root],
    entries: new Map(),
  });
  return before === after ? [] : [{ prefix, before: sideOf(before), after: sideOf(after) }];
}

/** Reads the next level of a directory's trie. */
function readLevel(side: Side, read: ReadNode): void {
  side.nodes = side.nodes.flatMap((digest) => {
    const node = read(digest);
    if (node.kind === "inner") return node.children.flatMap((child) => child?.root ?? []);
    for (const { name, entry } of node.entries) side.entries.set(name, entry);
    return [];
  });
}

/** Takes a comparison one level further. Adds its differences to `found` at the end, and returns what remains to do. */
function advance(comparison: Comparison, read: ReadNode, found: Difference[]): Comparison[] {
  const { prefix, before, after } = comparison;
  for (const side of [before, after]) readLevel(side, read);
  // A node that both versions have holds the same entries in both.
  const [old, current] = [new Set(before.nodes), new Set(after.nodes)];
  before.nodes = before.nodes.filter((digest) => !current.has(digest));
  after.nodes = after.nodes.filter((digest) => !old.has(digest));
  if (before.nodes.length + after.nodes.length > 0) return [comparison];
  return [...new Set([...before.entries.keys(), ...after.entries.keys()])].flatMap((name) => {
    const [from, to] = [before.entries.get(name), after.entries.get(name)];
    const difference = { path: prefix + name, before: leafOf(from), after: leafOf(to) };
    if (differs(difference)) found.push(difference);
    return comparisonsOf(`${prefix}${name}/`, rootOf(from), rootOf(to));
  });
}

/** Whether the two sides are not the same. */
export function differs({ before, after }: Difference): boolean {
  return before === undefined || after === undefined ? before !== after : !sameLeaf(before, after);
}

/** Returns the differences between two directories, sorted by path. `undefined` stands for an empty one. */
export async function fetchDifferences(
  client: Client,
  roots: { readonly before: Digest | undefined; readonly after: Digest | undefined },
): Promise<readonly Difference[]> {
  const found: Difference[] = [];
  for (let level = comparisonsOf("", roots.before, roots.after); level.length > 0; ) {
    const read = await client.fetchNodes(
      level.flatMap(({ before, after }) => [...before.nodes, ...after.nodes]),
    );
    level = level.flatMap((comparison) => advance(comparison, read, found));
  }
  return found.sort((a, b) => compareText(a.path, b.path));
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
  client: Client,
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

/** Counts the files and links below a directory. It may stop early, with a lower bound of at least `enough`. */
export async function countLeaves(client: Client, root: Digest, enough: number): Promise<number> {
  let leaves = 0;
  // Each entry of a subtree is a leaf, or a directory that has one.
  let level: readonly { readonly root: Digest; readonly count: number }[] = [{ root, count: 1 }];
  for (;;) {
    const lowerBound = level.reduce((sum, { count }) => sum + count, leaves);
    if (level.length === 0 || lowerBound >= enough) return lowerBound;
    const read = await client.fetchNodes(level.map((subtree) => subtree.root));
    level = level.flatMap((subtree) => {
      const node = read(subtree.root);
      if (node.kind === "inner") return node.children.flatMap((child) => child ?? []);
      const directories = node.entries.flatMap(({ entry }) =>
        entry.kind === "directory" ? [entry] : [],
      );
      leaves += node.entries.length - directories.length;
      return directories;
    });
  }
}
