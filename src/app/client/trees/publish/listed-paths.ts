import { compareText, type Digest } from "../../../../core/base/index.ts";
import type { Difference, Leaf } from "../../../../core/mirror/index.ts";
import { forEachConcurrent } from "../../../shared/async/index.ts";
import type { MirrorClient } from "../read/mirror-client.ts";
import { differs, fetchDescents } from "../read/tree-queries.ts";
import { LocalPaths } from "./local-paths.ts";
import { type LocalLeaf, resolveDirectory, type ScanOptions, scanPaths } from "./local-tree.ts";

/** Deleted directories that are listed at once. Each takes a round trip per level. */
const concurrentDirectories = 16;

/** What a directory has at the paths of a list. */
export interface ListedPaths {
  /** The files and links. */
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** Directories. What is in them counts only if it is listed too. */
  readonly directories: readonly string[];
  readonly missing: readonly string[];
}

/** Reads only these paths of a directory, which must be valid in a tree. Throws LocalTreeError. */
export async function scanListed(
  directory: string,
  paths: readonly string[],
  options: ScanOptions,
): Promise<ListedPaths> {
  const root = await resolveDirectory(directory);
  const localPaths = new LocalPaths(root);
  const [files, directories, missing]: [string[], string[], string[]] = [[], [], []];
  for (const path of paths) {
    const stat = localPaths.stat(path);
    if (stat === undefined) missing.push(path);
    else (stat.isDirectory() ? directories : files).push(path);
  }
  return { local: await scanPaths(root, files, options), directories, missing };
}

/**
 * Returns the differences between a tree (`before`) and the listed paths (`after`), sorted by path. They include what
 * the tree has in the way of a listed file. `unknown` are the paths that exist on neither side.
 */
export async function listedDifferences(
  client: Pick<MirrorClient, "fetchNodes" | "leavesBelow">,
  root: Digest | undefined,
  { local, directories, missing }: ListedPaths,
): Promise<{ readonly differences: readonly Difference[]; readonly unknown: readonly string[] }> {
  const paths = [...local.keys(), ...directories, ...missing];
  const descents = root === undefined ? [] : await fetchDescents(client, root, paths);
  const [isMissing, isDirectory] = [new Set(missing), new Set(directories)];
  const found = [...descents].flatMap(([path, { entry, depth }]) => {
    const reached = path.split("/").slice(0, depth).join("/");
    // A path that does not exist here says nothing about the file that the tree has above it.
    const isUnrelated = reached !== path && isMissing.has(path);
    return entry === undefined || isUnrelated ? [] : [[reached, entry] as const];
  });
  const entries = new Map(found);
  const before = new Map<string, Leaf>();
  await forEachConcurrent([...entries], concurrentDirectories, async ([path, entry]) => {
    if (entry.kind !== "directory") before.set(path, entry);
    else if (!isDirectory.has(path))
      for (const [below, leaf] of await client.leavesBelow(entry.root))
        before.set(`${path}/${below}`, leaf);
  });
  const differences = [...new Set([...before.keys(), ...local.keys()])]
    .sort(compareText)
    .map((path) => ({ path, before: before.get(path), after: local.get(path)?.leaf }))
    .filter(differs);
  return { differences, unknown: missing.filter((path) => !entries.has(path)) };
}
