import { BoundedMap, BoundedSet, type Digest } from "../../../../core/base/index.ts";
import type { DirectoryNode, Entry } from "../../../../core/mirror/index.ts";

/** Paths that are kept for one digest. */
const pathsMax = 4;
const pendingMax = 262_144;

/** Content → its paths, relative to a directory that the client has looked up. */
type Wanted = ReadonlyMap<Digest, readonly { readonly path: string }[]>;

function withFirst(path: string, others: readonly string[] = []): readonly string[] {
  return [path, ...others.filter((other) => other !== path)].slice(0, pathsMax);
}

/**
 * Where a client has met each digest: it asks by digest, but a static mirror serves by path. A hint may be outdated, so
 * it is checked against the mirror's own tree. The path of a node is that of its directory with a final slash, and then
 * the hex digits that lead to it in the trie.
 */
export class PathHints {
  /** Set once a static mirror is known. Clients of hosts alone keep no hints below the roots. */
  isEnabled = false;
  /** Whether the path of a node may have been missed or dropped. */
  hasGaps = false;
  /** Nodes that are not fetched yet. They are kept apart, so that a walk through one subtree does not evict the next. */
  readonly #pending = new BoundedMap<Digest, readonly string[]>(pendingMax, "all");
  readonly #fetched = new BoundedMap<Digest, readonly string[]>(65_536, "all");
  readonly #files = new BoundedMap<Digest, readonly string[]>(65_536, "all");
  readonly #directories = new BoundedSet<string>(64, "least-recent");
  /** Bound: one entry per download in progress. */
  readonly #wanted = new Set<Wanted>();

  addNode(digest: Digest, path: string): void {
    if (path === "" && !this.isEnabled && this.#pending.size > 64) this.#pending.clear();
    this.hasGaps ||= this.#pending.size === pendingMax;
    this.#pending.set(digest, withFirst(path, this.ofNode(digest)));
  }

  addFile(digest: Digest, path: string): void {
    if (this.isEnabled) this.#files.set(digest, withFirst(path, this.#files.get(digest)));
  }

  /** Records the result of a lookup of `TREE/path`. */
  addLookup(path: string, entry: Entry | undefined): void {
    if (entry?.kind === "directory") this.#directories.add(`${path}/`);
    if (this.isEnabled) this.#addEntry(path, entry);
  }

  #addEntry(path: string, entry: Entry | undefined): void {
    if (entry?.kind === "file") this.addFile(entry.digest, path);
    if (entry?.kind === "directory") this.addNode(entry.root, `${path}/`);
  }

  /** Records the paths of what a verified node refers to. */
  learn(digest: Digest, node: DirectoryNode | undefined): void {
    if (node === undefined) return;
    const paths = this.isEnabled ? this.ofNode(digest) : [];
    const [path] = paths;
    this.hasGaps ||= path === undefined;
    if (path === undefined) return;
    const { size } = this.#fetched;
    this.#pending.delete(digest);
    this.#fetched.set(digest, paths);
    this.hasGaps ||= this.#fetched.size < size;
    for (const child of childPaths(path, node)) this.addChild(child);
  }

  addChild({ kind, digest, path }: ChildPath): void {
    if (kind === "nodes") this.addNode(digest, path);
    else this.addFile(digest, path);
  }

  /** Offers the paths of a download of any size while `work` runs. */
  async during<T>(wanted: Wanted, work: () => Promise<T>): Promise<T> {
    this.#wanted.add(wanted);
    return work().finally(() => this.#wanted.delete(wanted));
  }

  ofNode(digest: Digest): readonly string[] {
    return this.#pending.get(digest) ?? this.#fetched.get(digest) ?? [];
  }

  ofFile(digest: Digest): readonly string[] {
    const relative = [...this.#wanted].flatMap(
      (wanted) => wanted.get(digest)?.slice(0, pathsMax) ?? [],
    );
    const below = [...this.#directories]
      .reverse()
      .concat("")
      .flatMap((prefix) => relative.map(({ path }) => prefix + path));
    return [...new Set([...(this.#files.get(digest) ?? []), ...below])];
  }
}

/** A node or a file that a node refers to as its child or entry number `index`. */
export interface ChildPath {
  readonly kind: "nodes" | "blobs";
  readonly digest: Digest;
  readonly path: string;
  readonly index: number;
}

export function childPaths(path: string, node: DirectoryNode): readonly ChildPath[] {
  if (node.kind === "inner")
    return node.children.flatMap((child, index): ChildPath[] =>
      child ? [{ kind: "nodes", digest: child.root, path: path + index.toString(16), index }] : [],
    );
  const prefix = path.slice(0, path.lastIndexOf("/") + 1);
  return node.entries.flatMap(({ name, entry }, index): ChildPath[] => {
    if (entry.kind === "file")
      return [{ kind: "blobs", digest: entry.digest, path: prefix + name, index }];
    return entry.kind === "directory"
      ? [{ kind: "nodes", digest: entry.root, path: `${prefix}${name}/`, index }]
      : [];
  });
}
