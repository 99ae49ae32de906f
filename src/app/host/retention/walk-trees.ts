import type { Digest } from "../../../core/base/index.ts";
import {
  type DirectoryNode,
  type MirroredSet,
  type NodeReader,
  nodeDigest,
  readNode,
} from "../../../core/mirror/index.ts";

/** What a walk finds: a file, a directory, or a directory that cannot be read. */
export type TreeWalkItem =
  | { readonly kind: "file"; readonly digest: Digest; readonly size: number }
  | { readonly kind: "directory" }
  | { readonly kind: "damaged"; readonly root: Digest };

/** A directory to visit. `names` is its path if only a part of it is mirrored. */
interface PendingDirectory {
  readonly root: Digest;
  readonly names: readonly string[] | undefined;
}

/**
 * Walks all mirrored files and directories of a height. Skips the directories in `seen` and adds those that it visits.
 * A partly mirrored directory is visited every time.
 */
export function* walkTrees(
  nodes: NodeReader,
  root: Digest | undefined,
  { seen, holding }: { readonly seen: Set<Digest>; readonly holding: MirroredSet },
): Generator<TreeWalkItem> {
  const stack: PendingDirectory[] = [];
  if (root !== undefined) stack.push({ root, names: holding.isAll ? undefined : [] });
  for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
    if (next.names === undefined && seen.has(next.root)) continue;
    if (next.names === undefined) seen.add(next.root);
    const node = readVerifiedNode(nodes, next.root);
    if (node === undefined) yield { kind: "damaged", root: next.root };
    else {
      yield { kind: "directory" };
      yield* mirroredFiles(node, next, holding);
      stack.push(...mirroredDirectories(node, next, holding));
    }
  }
}

function readVerifiedNode(nodes: NodeReader, root: Digest): DirectoryNode | undefined {
  const bytes = nodes(root);
  if (bytes === undefined || nodeDigest(bytes) !== root) return undefined;
  const node = readNode(bytes);
  return node.ok ? node.value : undefined;
}

function coverageAt(
  { names }: PendingDirectory,
  name: string,
  holding: MirroredSet,
): ReturnType<MirroredSet["coverage"]> {
  if (names === undefined) return "all";
  const [tree = "", ...path] = [...names, name];
  return holding.coverage(tree, path.join("/"));
}

function mirroredDirectories(
  node: DirectoryNode,
  directory: PendingDirectory,
  holding: MirroredSet,
): PendingDirectory[] {
  const { names } = directory;
  if (node.kind === "inner")
    return node.children.flatMap((child) => (child ? { root: child.root, names } : []));
  return node.entries.flatMap(({ name, entry }) => {
    const coverage = entry.kind === "directory" ? coverageAt(directory, name, holding) : "none";
    if (entry.kind !== "directory" || coverage === "none") return [];
    return { root: entry.root, names: coverage === "all" ? undefined : [...(names ?? []), name] };
  });
}

function* mirroredFiles(
  node: DirectoryNode,
  directory: PendingDirectory,
  holding: MirroredSet,
): Generator<TreeWalkItem> {
  for (const { name, entry } of node.kind === "inner" ? [] : node.entries)
    if (entry.kind === "file" && coverageAt(directory, name, holding) === "all")
      yield { kind: "file", digest: entry.digest, size: entry.size };
}
