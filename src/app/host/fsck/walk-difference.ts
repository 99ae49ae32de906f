import { BoundedMap, type Digest } from "../../../core/base/index.ts";
import {
  type DirectoryNode,
  directoriesIn,
  type Entry,
  lookup,
  type MirroredSet,
  MissingNodeError,
  type NamedEntry,
  type NodeReader,
  nodeDigest,
  readNode,
} from "../../../core/mirror/index.ts";

/** Enough decoded nodes for the paths of a few updates. */
const cachedNodesMax = 512;

/** What a walk finds: a file, a directory node, or a node that cannot be read. `names` begins with the tree. */
export type WalkItem =
  | {
      readonly kind: "file";
      readonly digest: Digest;
      readonly size: number;
      readonly names: readonly string[];
    }
  | { readonly kind: "directory" }
  | { readonly kind: "damaged"; readonly root: Digest };

/** A node to visit, and its counterparts in the base. */
interface PendingNode {
  readonly root: Digest;
  /** Path of its directory. */
  readonly names: readonly string[];
  /** The children that lead from the top node of the directory to this node. */
  readonly slots: readonly number[];
  readonly baseNode: Digest | undefined;
  readonly baseDirectory: Digest | undefined;
}

/** The roots of all trees at two heights. */
interface WalkOptions {
  readonly trees: Digest | undefined;
  /** What was walked before. */
  readonly base: Digest | undefined;
  /** Returns the newest trees if retention has dropped the walked height, and otherwise `undefined`. */
  readonly successor: () => { readonly trees: Digest | undefined } | undefined;
}

/** Walks the mirrored part of trees, and verifies each node. It keeps only the nodes beside the current path. */
export class DifferenceWalker {
  readonly #nodes: NodeReader;
  readonly #holding: MirroredSet;
  readonly #cache = new BoundedMap<Digest, DirectoryNode>(cachedNodesMax, "all");
  readonly #directories = directoriesIn((root) => this.#read(root));

  constructor(nodes: NodeReader, holding: MirroredSet) {
    this.#nodes = nodes;
    this.#holding = holding;
  }

  /**
   * Yields what `trees` has and `base` does not have at the same path. If garbage collection removes a node during the
   * walk, the walk continues at the same place of the newest trees, which share most of what was below that node.
   */
  *walk({ trees, base, successor }: WalkOptions): Generator<WalkItem> {
    const top = { names: [], slots: [], baseNode: base, baseDirectory: base };
    const stack: PendingNode[] = trees === undefined ? [] : [{ ...top, root: trees }];
    for (let next = stack.pop(); next !== undefined; next = stack.pop()) {
      if (next.root === next.baseNode) continue;
      const node = this.#read(next.root);
      if (node === undefined) yield* this.#replace(next, successor(), stack);
      else yield* this.#visit(node, next, stack);
    }
  }

  /** The entry at a path; `undefined` if there is none, or if a node on the way cannot be read. */
  entryAt(root: Digest | undefined, names: readonly string[]): Entry | undefined {
    try {
      return lookup(this.#directories, root, names);
    } catch (error) {
      if (error instanceof MissingNodeError) return undefined;
      throw error;
    }
  }

  #read(root: Digest): DirectoryNode | undefined {
    const cached = this.#cache.get(root);
    if (cached !== undefined) return cached;
    const bytes = this.#nodes(root);
    const node = bytes !== undefined && nodeDigest(bytes) === root ? readNode(bytes) : undefined;
    if (node?.ok !== true) return undefined;
    this.#cache.set(root, node.value);
    return node.value;
  }

  *#visit(node: DirectoryNode, at: PendingNode, stack: PendingNode[]): Generator<WalkItem> {
    yield { kind: "directory" };
    if (node.kind === "bucket") {
      for (const entry of node.entries) yield* this.#visitEntry(entry, at, stack);
      return;
    }
    const base = at.baseNode && this.#read(at.baseNode);
    for (const [slot, child] of node.children.entries()) {
      const baseNode = base?.kind === "inner" ? base.children[slot]?.root : undefined;
      if (child !== null)
        stack.push({ ...at, root: child.root, slots: [...at.slots, slot], baseNode });
    }
  }

  *#visitEntry(
    { name, entry }: NamedEntry,
    at: PendingNode,
    stack: PendingNode[],
  ): Generator<WalkItem> {
    const names = [...at.names, name];
    const coverage = this.#coverage(names);
    if (entry.kind === "link" || coverage === "none") return;
    const before = at.baseDirectory && this.entryAt(at.baseDirectory, [name]);
    if (entry.kind === "directory") {
      const base = before?.kind === "directory" ? before.root : undefined;
      stack.push({ root: entry.root, names, slots: [], baseNode: base, baseDirectory: base });
    } else if (coverage === "all" && (before?.kind !== "file" || before.digest !== entry.digest))
      yield { kind: "file", digest: entry.digest, size: entry.size, names };
  }

  #coverage(names: readonly string[]): ReturnType<MirroredSet["coverage"]> {
    if (this.#holding.isAll) return "all";
    const [tree = "", ...path] = names;
    return this.#holding.coverage(tree, path.join("/"));
  }

  /** Reports an unreadable node, unless its height was dropped and the newest trees no longer have it. */
  *#replace(
    lost: PendingNode,
    successor: ReturnType<WalkOptions["successor"]>,
    stack: PendingNode[],
  ): Generator<WalkItem> {
    const root = successor === undefined ? lost.root : this.#nodeAt(successor.trees, lost);
    if (root === lost.root) yield { kind: "damaged", root };
    else if (root !== undefined) stack.push({ ...lost, root });
  }

  /** The node that covers the same names in other trees. It may cover more. */
  #nodeAt(trees: Digest | undefined, { names, slots }: PendingNode): Digest | undefined {
    const directory = this.entryAt(trees, names);
    let root = directory?.kind === "directory" ? directory.root : undefined;
    for (const slot of slots) {
      const node = root && this.#read(root);
      if (node?.kind !== "inner") break;
      root = node.children[slot]?.root;
    }
    return root;
  }
}
