import type { Digest } from "../../../core/base/index.ts";
import type { Entry, Leaf } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { RepositoryView } from "../../shared/packages/index.ts";
import { foreignIndexError } from "../../shared/packages/index.ts";
import { markerDirectory, possibleRepositories } from "../../shared/repository-layout/index.ts";
import { joinTreePath } from "../publish/index.ts";
import { fetchDescents, fetchWhole, type MirrorClient } from "../verify/index.ts";

/** The longest index, and the bytes of those that stay in memory. */
export const indexBytesMax: number = 256 * 1024 * 1024;
const cachedBytesMax = 32 * 1024 * 1024;

/** A directory of a tree in one state; `head` is `undefined` in a new network. */
export interface RepositoryPlace {
  readonly client: MirrorClient;
  readonly head: VerifiedHead | undefined;
  readonly tree: string;
  readonly directory: string;
}

/** Reads and verifies the files of a repository. */
export class RepositoryFiles implements RepositoryView {
  readonly place: RepositoryPlace;
  /** Bound: the paths that one update reads. */
  readonly #entries = new Map<string, Entry | undefined>();
  /** By the root of their directory. Bound: the same. */
  readonly #names = new Map<Digest, readonly string[]>();
  /** Bound: `cachedBytesMax`, and one more file. */
  readonly #contents = new Map<Digest, Buffer>();
  #cachedBytes = 0;

  constructor(place: RepositoryPlace) {
    this.place = place;
  }

  /** `TREE[/DIR]`. */
  get address(): string {
    return joinTreePath(this.place.tree, this.place.directory);
  }

  /** The path in the tree. */
  inTree(path: string): string {
    return joinTreePath(this.place.directory, path);
  }

  /** Looks up many paths in few requests. */
  async prefetch(paths: readonly string[]): Promise<void> {
    const { client, head, tree } = this.place;
    const unknown = paths.filter((path) => !this.#entries.has(path));
    if (unknown.length === 0) return;
    const wanted = new Map(
      unknown.map((path) => [[tree, this.inTree(path)].filter(Boolean).join("/"), path]),
    );
    const found = head?.trees && (await fetchDescents(client, head.trees, [...wanted.keys()]));
    for (const [full, path] of wanted) {
      const descent = found?.get(full);
      this.#entries.set(
        path,
        descent?.depth === full.split("/").length ? descent.entry : undefined,
      );
    }
  }

  async entry(path: string): Promise<Entry | undefined> {
    await this.prefetch([path]);
    return this.#entries.get(path);
  }

  async file(path: string): Promise<FileLeaf | undefined> {
    const entry = await this.entry(path);
    return entry?.kind === "file" ? entry : undefined;
  }

  async list(path: string): Promise<readonly string[]> {
    const entry = await this.entry(path);
    if (entry?.kind !== "directory") return [];
    const known = this.#names.get(entry.root);
    if (known !== undefined) return known;
    const entries = await this.place.client.list(entry.root);
    for (const one of entries)
      this.#entries.set(path === "" ? one.name : `${path}/${one.name}`, one.entry);
    const names = entries.map(({ name }) => name);
    this.#names.set(entry.root, names);
    return names;
  }

  /** All files and links below a directory, by their paths in the repository. */
  async leaves(path: string): Promise<ReadonlyMap<string, Leaf>> {
    const entry = await this.entry(path);
    const below =
      entry?.kind === "directory" ? await this.place.client.leavesBelow(entry.root) : [];
    const leaves = new Map([...below].map(([name, leaf]) => [joinTreePath(path, name), leaf]));
    for (const [name, leaf] of leaves) this.#entries.set(name, leaf);
    return leaves;
  }

  async read(path: string): Promise<Buffer | undefined> {
    const entry = await this.entry(path);
    if (entry === undefined) return undefined;
    if (entry.kind !== "file" || entry.size > indexBytesMax) throw foreignIndexError(path);
    return this.readContent(entry);
  }

  /** Fetches content that the network has. */
  async readContent(entry: FileLeaf): Promise<Buffer> {
    const cached = this.#contents.get(entry.digest);
    if (cached !== undefined) return cached;
    if (this.#cachedBytes > cachedBytesMax) {
      this.#contents.clear();
      this.#cachedBytes = 0;
    }
    const bytes = await fetchWhole(this.place.client, entry);
    this.#contents.set(entry.digest, bytes);
    this.#cachedBytes += bytes.length;
    return bytes;
  }
}

/** The leaf of a regular file. */
export type FileLeaf = Extract<Leaf, { kind: "file" }>;

/** Returns the innermost repository that may manage a path of a tree, and the path in it. */
export async function findRepository(
  tree: RepositoryFiles,
  treePath: string,
): Promise<{ readonly directory: string; readonly path: string } | undefined> {
  for (const place of possibleRepositories(treePath))
    if ((await tree.entry(joinTreePath(place.directory, markerDirectory)))?.kind === "directory")
      return place;
  return undefined;
}
