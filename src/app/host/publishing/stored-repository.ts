import { CodedError, type Digest } from "../../../core/base/index.ts";
import {
  type DirectoryStore,
  type Entry,
  listingNames,
  lookup,
} from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { RepositoryView } from "../../shared/packages/index.ts";

const indexBytesMax = 64 * 1024 * 1024;

/** The trees that a host has executed so far. */
export interface CurrentTrees {
  readonly directories: DirectoryStore;
  readonly root: () => Digest | undefined;
}

/** Returns the present state of a tree, from this host's own store. */
export function storedRepository(
  { directories, root }: CurrentTrees,
  blobs: BlobStore,
  tree: string,
): RepositoryView {
  const trees = root();
  const at = (path: string): Entry | undefined =>
    lookup(directories, trees, [tree, ...path.split("/")]);
  return {
    entry: async (path) => at(path),
    list: async (path) => {
      const entry = at(path);
      if (entry?.kind !== "directory") return [];
      const names = await runInSlices(listingNames(directories, entry.root));
      if (names !== undefined) return names;
      throw new CodedError("NOT_WITNESSED", `${path} has too many entries for a repository`);
    },
    read: async (path) => {
      const entry = at(path);
      if (entry === undefined) return undefined;
      if (entry.kind === "file" && entry.size <= indexBytesMax)
        return Buffer.from(await blobs.read(entry.digest));
      throw new CodedError("NOT_WITNESSED", `${path} is no index of at most 64 MiB`);
    },
  };
}
