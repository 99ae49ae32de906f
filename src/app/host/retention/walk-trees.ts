import type { Digest } from "../../../core/base/index.ts";
import {
  type DirectoryNode,
  type Holding,
  type NodeReader,
  nodeDigest,
  readNode,
} from "../../../core/mirror/index.ts";

/** What a walk finds: a file, a directory, or a directory that cannot be read. */
export type Met =
  | { readonly kind: "file"; readonly digest: Digest; readonly size: number }
  | { readonly kind: "directory" }
  | { readonly kind: "damaged"; readonly root: Digest };

/** A directory to visit. `names` is its path if only a part of it is held. */
interface Place {
  readonly root: Digest;
  readonly names: readonly string[] | undefined;
}

/**
 * Walks all held files and directories of a height. Skips the directories in `seen` and adds those that it visits. A
 * directory that is held in part is visited every time.
 */
export function* walkTrees(
  nodes: NodeReader,
  root: Digest | undefined,
  { seen, holding }: { readonly seen: Set<Digest>; readonly holding: Holding },
): Generator<Met> {
  const todo: Place[] = [];
  if (root !== undefined) todo.push({ root, names: holding.isAll ? undefined : [] });
  for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
    if (next.names === undefined && seen.has(next.root)) continue;
    if (next.names === undefined) seen.add(next.root);
    const node = nodeOf(nodes, next.root);
    if (node === undefined) yield { kind: "damaged", root: next.root };
    else {
      yield { kind: "directory" };
      yield* filesOf(node, next, holding);
      todo.push(...directoriesOf(node, next, holding));
    }
  }
}

function nodeOf(nodes: NodeReader, root: Digest): DirectoryNode | undefined {
  const bytes = nodes(root);
  if (bytes === undefined || nodeDigest(bytes) !== root) return undefined;
  const node = readNode(bytes);
  return node.ok ? node.value : undefined;
}

function partAt({ names }: Place, name: string, holding: Holding): ReturnType<Holding["at"]> {
  if (names === undefined) return "all";
  const [tree = "", ...path] = [...names, name];
  return holding.at(tree, path.join("/"));
}

function directoriesOf(node: DirectoryNode, place: Place, holding: Holding): Place[] {
  const { names } = place;
  if (node.kind === "inner")
    return node.children.flatMap((child) => (child ? { root: child.root, names } : []));
  return node.entries.flatMap(({ name, entry }) => {
    const part = entry.kind === "directory" ? partAt(place, name, holding) : "none";
    if (entry.kind !== "directory" || part === "none") return [];
    return { root: entry.root, names: part === "all" ? undefined : [...(names ?? []), name] };
  });
}

function* filesOf(node: DirectoryNode, place: Place, holding: Holding): Generator<Met> {
  for (const { name, entry } of node.kind === "inner" ? [] : node.entries)
    if (entry.kind === "file" && partAt(place, name, holding) === "all")
      yield { kind: "file", digest: entry.digest, size: entry.size };
}
