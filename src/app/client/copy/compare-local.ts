import type { Digest } from "../../../core/base/index.ts";
import type { Difference, Leaf } from "../../../core/mirror/index.ts";
import { LocalTreeError, type PathTest, resolveDirectory, scanPaths } from "../local/index.ts";
import { differs, type NodeClient, PathOrder } from "../verify/index.ts";
import { type DirectoryPair, pairDirectories } from "./pair-directories.ts";
import { treeListings } from "./tree-listings.ts";
import { unpublishedIn } from "./unpublished.ts";

/** Entries that are hashed and compared together, so that large files of several directories share the cores. */
const batchEntries = 8192;

/**
 * Reads every file of a local directory, and compares it with a directory of a tree. Calls `onDifference` in path order,
 * with the tree as `before`. Returns the number of files and links in the tree. Throws LocalTreeError.
 */
export async function compareLocal(
  client: NodeClient,
  {
    root,
    directory,
    excludes,
    onUnpublished,
  }: {
    readonly root: Digest;
    readonly directory: string;
    readonly excludes?: PathTest;
    /** If given, it receives the extra paths that `publish` leaves out, and they are no differences. */
    readonly onUnpublished?: ((path: string) => void) | undefined;
  },
  onDifference: (difference: Difference) => void,
): Promise<number> {
  const top = await resolveDirectory(directory);
  const order = new PathOrder<Difference>();
  const skippedIn = onUnpublished && unpublishedIn(top, onUnpublished);
  let leaves = 0;
  for await (const pairs of batchesOf(
    pairDirectories(treeListings(client, root), top, { excludes, skippedIn }),
  )) {
    const local = await scanPaths(top, pairs.flatMap(localPaths), {});
    for (const pair of pairs) {
      const remote = remoteLeaves(pair, excludes);
      leaves += remote.size;
      const differences = [...new Set([...remote.keys(), ...localPaths(pair)])]
        .map((path) => ({ path, before: remote.get(path), after: local.get(path)?.leaf }))
        .filter(differs);
      for (const difference of order.add(pair.prefix, differences)) onDifference(difference);
    }
  }
  for (const difference of order.end()) onDifference(difference);
  return leaves;
}

async function* batchesOf(
  pairs: AsyncIterable<DirectoryPair>,
): AsyncGenerator<readonly DirectoryPair[]> {
  let batch: DirectoryPair[] = [];
  let entries: number = 0;
  for await (const pair of pairs) {
    batch.push(pair);
    entries += Math.max(1, pair.files.size, pair.listing?.items.length ?? 0);
    if (entries < batchEntries) continue;
    yield batch;
    [batch, entries] = [[], 0];
  }
  yield batch;
}

function localPaths({ prefix, files, unreadable: [name] }: DirectoryPair): readonly string[] {
  if (name === undefined) return [...files].map((file) => prefix + file);
  throw new LocalTreeError(
    `${JSON.stringify(prefix + name)} cannot be in a tree: the name is not UTF-8; leave it out`,
  );
}

function remoteLeaves(
  { prefix, listing }: DirectoryPair,
  excludes: PathTest | undefined,
): ReadonlyMap<string, Leaf> {
  const leaves = new Map<string, Leaf>();
  for (const { name, entry } of listing?.items ?? [])
    if (entry.kind !== "directory" && excludes?.(prefix + name, false) !== true)
      leaves.set(prefix + name, entry);
  return leaves;
}
