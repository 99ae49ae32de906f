import type { Digest, Steps } from "../../base/index.ts";
import type { ChangeList } from "../tree/changes.ts";
import type { DirectoryStore } from "../tree/directory.ts";
import type { NamedEntry } from "../tree/entry.ts";
import { lookup } from "../tree/tree.ts";
import { splitPattern, treeCovers } from "../update/policy.ts";
import { noticesTree, readNotice } from "./notices.ts";

/** Work for looking up the notices about one file, and for decoding one, in the units of `Steps`. */
const work = { lookup: 2, decoding: 20 };
/** With more recent notices about its files, a list counts as covered. A needless vote is cheaper than reading them. */
const examinedMax = 256;

type Decoded = ReturnType<typeof readNotice>;

/** Finds the notices that void availability votes, during one batch. It decodes only recent ones, and each once. */
export class RecentNotices {
  readonly #store: DirectoryStore;
  /** By their numbers. Bound: twice `examinedMax` for each update that the batch publishes. */
  readonly #decoded = new Map<string, Decoded>();

  constructor(store: DirectoryStore) {
    this.#store = store;
  }

  /** Whether a file of a list was taken down at the height `since` or later, or had its takedown lifted then. */
  *cover(
    { tree, changes }: Pick<ChangeList, "tree" | "changes">,
    { trees, since }: { readonly trees: Digest | undefined; readonly since: number },
  ): Steps<boolean> {
    const store = this.#store.remembering();
    const scopes = new Map<Digest, ReadonlySet<string>>();
    let examined = 0;
    for (const { path, leaf } of changes) {
      if (leaf?.kind !== "file") continue;
      yield work.lookup;
      let scope = scopes.get(leaf.digest);
      if (scope === undefined) {
        const all = yield* entriesAbout(store, trees, leaf.digest);
        const recent = all.filter(({ name }) => Number(name) >= since);
        examined += recent.length;
        if (examined > examinedMax) return true;
        scope = yield* this.#coveredPaths(tree, { recent, all });
        scopes.set(leaf.digest, scope);
      }
      if (isAtOrBelow(path, scope)) return true;
    }
    return false;
  }

  /** The paths of a tree in the scope of some notices. The empty path is the whole tree. */
  *#coveredPaths(
    tree: string,
    { recent, all }: Readonly<Record<"recent" | "all", readonly NamedEntry[]>>,
  ): Steps<ReadonlySet<string>> {
    const paths = new Set<string>();
    for (const entry of recent) {
      yield work.decoding;
      const lifts = `${this.#decode(entry)?.lifts}`;
      const patterns = this.#decode(all.find(({ name }) => name === lifts) ?? entry)?.trees ?? [];
      if (patterns.length === 0) paths.add("");
      for (const pattern of patterns.map(splitPattern))
        if (treeCovers(pattern.tree, tree)) paths.add(pattern.path ?? "");
    }
    return paths;
  }

  #decode(entry: NamedEntry): Decoded {
    const notice = this.#decoded.get(entry.name) ?? readNotice(entry);
    this.#decoded.set(entry.name, notice);
    return notice;
  }
}

function* entriesAbout(
  store: DirectoryStore,
  trees: Digest | undefined,
  content: Digest,
): Steps<readonly NamedEntry[]> {
  const directory = lookup(store, trees, [noticesTree, content]);
  return directory?.kind === "directory" ? yield* store.listing(directory.root) : [];
}

function isAtOrBelow(path: string, directories: ReadonlySet<string>): boolean {
  if (directories.size === 0) return false;
  for (let end = path.length; end > 0; end = path.lastIndexOf("/", end - 1))
    if (directories.has(path.slice(0, end))) return true;
  return directories.has("");
}
