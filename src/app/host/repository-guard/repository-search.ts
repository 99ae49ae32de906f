import { BoundedMap, type Digest, type Steps } from "../../../core/base/index.ts";
import { type DirectoryStore, lookup } from "../../../core/mirror/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import { guardPath } from "../../shared/repository-layout/index.ts";

/** The entries of a tree that are searched. */
const entriesMax = 100_000;
const resultsMax = 4096;

/** The work of looking up a directory and its markers, in the unit of {@link Steps}. */
export const lookupWork = 16;

const guardNames = guardPath.split("/");

/** Whether a directory is a repository that outdated clients may not change. */
export const isGuarded = (directories: DirectoryStore, root: Digest): boolean =>
  lookup(directories, root, guardNames) !== undefined;

/** Finds a guarded repository anywhere in a tree. All requests share one search for each version of the tree. */
export class RepositorySearch {
  readonly #results = new BoundedMap<Digest, Promise<string | undefined>>(resultsMax, "oldest");

  /** Returns the path of the one nearest to the top, with a slash before each name. */
  find(directories: DirectoryStore, root: Digest): Promise<string | undefined> {
    const known = this.#results.get(root);
    if (known !== undefined) return known;
    const result = runInSlices(searching(directories, root));
    this.#results.set(root, result);
    result.catch(() => this.#results.delete(root));
    return result;
  }
}

function* searching(directories: DirectoryStore, top: Digest): Steps<string | undefined> {
  // Bound: `entriesMax`.
  const queue = [{ path: "", root: top }];
  let budget = entriesMax;
  for (const { path, root } of queue) {
    yield lookupWork;
    if (isGuarded(directories, root)) return path;
    const count = directories.count(root);
    if (count > budget) continue;
    budget -= count;
    yield* directories.visiting(root, ({ name, entry }) => {
      if (entry.kind === "directory") queue.push({ path: `${path}/${name}`, root: entry.root });
    });
  }
  return undefined;
}
