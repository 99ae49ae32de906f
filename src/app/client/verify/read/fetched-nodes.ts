import { BoundedMap, type Digest } from "../../../../core/base/index.ts";
import {
  type DirectoryNode,
  DirectoryStore,
  type Entry,
  loadNode,
  lookup,
  MissingNodeError,
  nodeDigest,
  readNode,
} from "../../../../core/mirror/index.ts";
import type { NodeHint } from "../../../shared/api/index.ts";
import { fetchBulk } from "./fetch-bulk.ts";
import type { ServerPool } from "./server-pool.ts";

/** Parsed directory nodes to keep in memory; each takes a few kilobytes. */
const parsedNodesMax = 4096;
/** Transient nodes are kept too while there are fewer than this many, which saves round trips in a small tree. */
const transientNodesMax = 4096;

/** Directory nodes fetched from untrusted servers. Each node is checked against its digest. */
export class FetchedNodes {
  /** Called for each node that is added. */
  onNew: ((node: Uint8Array) => void) | undefined;
  #isClearDue = false;
  readonly #pool: ServerPool;
  /**
   * Bound: the nodes that one client has fetched. `smalti light` calls `trim` (50 000) before each request, and any
   * program with a long-lived client must call it too.
   */
  readonly #nodes = new Map<Digest, Uint8Array>();
  /** Cache of parsed nodes. */
  readonly #parsed = new BoundedMap<Digest, DirectoryNode>(parsedNodesMax, "all");
  #expected: Promise<unknown> | undefined;

  constructor(pool: ServerPool) {
    this.#pool = pool;
  }

  add(digest: Digest, node: Uint8Array): void {
    if (!this.#nodes.has(digest)) this.onNew?.(node);
    this.#nodes.set(digest, node);
  }

  /** Adds the verified nodes along a path, from the root down. */
  addPath(nodes: readonly Uint8Array[]): void {
    for (const node of nodes) {
      const digest = nodeDigest(node);
      this.add(digest, node);
      this.#pool.sources.hints.learn(digest, this.#node(digest));
    }
  }

  /** Clears the fetched nodes if there are more than `nodesMax`. */
  trim(nodesMax: number): void {
    if (this.#isClearDue || this.#nodes.size > nodesMax) this.#nodes.clear();
    if (this.#isClearDue) this.#parsed.clear();
    this.#isClearDue = false;
  }

  clearAtNextTrim(): void {
    this.#isClearDue = true;
  }

  /** The nodes fetched so far. A lookup throws {@link MissingNodeError} if it needs another one. */
  get store(): DirectoryStore {
    return new DirectoryStore(
      (root) => this.#node(root),
      () => undefined,
    );
  }

  /** Returns a parsed node. Recently parsed ones stay in memory: most lookups pass the nodes near the root. */
  #node(root: Digest): DirectoryNode | undefined {
    const cached = this.#parsed.get(root);
    if (cached !== undefined) return cached;
    const bytes = this.#nodes.get(root);
    const node = bytes === undefined ? undefined : readNode(bytes);
    if (node?.ok !== true) return undefined;
    this.#parsed.set(root, node.value);
    return node.value;
  }

  /** Returns the entry at `path` below `root`. One request usually fetches all the nodes on the way. */
  async entry(root: Digest | undefined, path: readonly string[]): Promise<Entry | undefined> {
    await this.#expected;
    const entry = await this.#entry(root, path);
    this.#pool.sources.hints.addLookup(path.join("/"), entry);
    return entry;
  }

  /** Starts to fetch the nodes for a later {@link entry}, which tries again if that fails. */
  expect(root: Digest | undefined, path: readonly string[]): void {
    this.#expected = this.#entry(root, path).catch(() => undefined);
  }

  #entry(root: Digest | undefined, path: readonly string[]): Promise<Entry | undefined> {
    return this.lookUp((store) => lookup(store, root, path), root && { root, path });
  }

  /** Runs a lookup, and fetches the nodes that it lacks. */
  async lookUp<T>(work: (store: DirectoryStore) => T, related?: NodeHint): Promise<T> {
    for (;;) {
      try {
        return work(this.store);
      } catch (error) {
        if (!(error instanceof MissingNodeError)) throw error;
        await this.#fetch([error.root], related);
      }
    }
  }

  /**
   * Fetches the nodes of a directory level by level, in batches. `deep` includes subdirectories, except those for which
   * `isComplete` returns true.
   */
  async load(
    root: Digest | undefined,
    deep: boolean,
    isComplete: (digest: Digest) => boolean = () => false,
  ): Promise<void> {
    let level = new Set<Digest>(root === undefined || isComplete(root) ? [] : [root]);
    while (level.size > 0) {
      await this.#fetchMissing(level, Number.POSITIVE_INFINITY, "directories");
      // Equal directories share a digest: fetch and descend once.
      const next = new Set<Digest>();
      for (const digest of level)
        for (const child of childrenOf(this.#node(digest), deep))
          if (!isComplete(child)) next.add(child);
      level = next;
    }
  }

  /** Fetches those of these nodes that are not stored yet. Returns a function that reads them. */
  async loadAll(digests: Iterable<Digest>): Promise<(digest: Digest) => DirectoryNode> {
    await this.#fetchMissing(digests, Number.POSITIVE_INFINITY);
    return (digest) => loadNode(digest, (root) => this.#node(root));
  }

  /** Like {@link loadAll}, for a walk that may be as large as a tree: the nodes live only as long as the function. */
  async loadTransient(
    digests: Iterable<Digest>,
    isWhole: boolean,
  ): Promise<(digest: Digest) => DirectoryNode> {
    const found = new Map<Digest, DirectoryNode | undefined>();
    for (const digest of digests) found.set(digest, this.#node(digest));
    const missing = [...found.keys()].filter((digest) => found.get(digest) === undefined);
    const hasRoom = (): boolean => this.#nodes.size < transientNodesMax;
    const related = isWhole && hasRoom() ? "directories" : undefined;
    for await (const { digest, bytes, node } of fetchBulk(this.#pool, "nodes", missing, related)) {
      found.set(digest, node);
      if (hasRoom()) this.add(digest, bytes);
    }
    return (digest) => loadNode(digest, (root) => found.get(root));
  }

  /** Fetches the nodes that are not stored yet, at most the first `nodesMax`. Returns how many. */
  async #fetchMissing(
    nodes: Iterable<Digest>,
    nodesMax: number,
    related?: NodeHint,
  ): Promise<number> {
    const missing = [...new Set(nodes)].filter((digest) => !this.#nodes.has(digest));
    const batch = missing.slice(0, nodesMax);
    await this.#fetch(batch, related);
    return batch.length;
  }

  async #fetch(digests: Iterable<Digest>, related?: NodeHint): Promise<void> {
    for await (const { digest, bytes, node } of fetchBulk(this.#pool, "nodes", digests, related)) {
      this.add(digest, bytes);
      if (node !== undefined) this.#parsed.set(digest, node);
    }
  }

  /** Fetches the directories below `root` level by level, at most `nodesMax` nodes. */
  async prefetch(root: Digest, nodesMax: number): Promise<void> {
    let level = new Set([root]);
    for (let remaining = nodesMax; level.size > 0 && remaining > 0;) {
      remaining -= await this.#fetchMissing(level, remaining);
      level = new Set([...level].flatMap((digest) => childrenOf(this.#node(digest), true)));
    }
  }
}

function childrenOf(node: DirectoryNode | undefined, deep: boolean): Digest[] {
  if (node === undefined) return [];
  if (node.kind === "inner") return node.children.flatMap((child) => child?.root ?? []);
  return deep
    ? node.entries.flatMap(({ entry }) => (entry.kind === "directory" ? [entry.root] : []))
    : [];
}
