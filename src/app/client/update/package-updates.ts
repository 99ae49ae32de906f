// The updates that put packages into a repository.

import type { Compare } from "../changes/index.ts";
import { collectChanges, parseAddress } from "../changes/index.ts";
import { joinTreePath } from "../publish/index.ts";
import type { FetchedPackages, PackageOptions } from "../repository/index.ts";
import {
  compareAddition,
  compareImport,
  type PackageFolder,
  readPackages,
} from "../repository/index.ts";
import { checkEditable } from "./edits.ts";
import {
  type PublishDirectoryOptions,
  type PublishDirectoryResult,
  sessionOf,
} from "./publish-directory.ts";
import { type TreeUpdate, type UpdateOptions, updateTree } from "./update-tree.ts";

/** Old indices are deleted, whatever `options` say about packages. */
function packageUpdate(tree: string, compare: Compare, options: UpdateOptions): TreeUpdate {
  checkEditable(tree);
  return {
    tree,
    options: { ...options, delete: true },
    findChanges: (remote) => collectChanges(compare, remote, options),
  };
}

/** Returns the update that adds package files to the repository at `TREE[/DIR]`. Throws USAGE, BAD_PACKAGE. */
export async function additionUpdate(
  files: readonly string[],
  target: string,
  options: UpdateOptions & PackageOptions,
): Promise<TreeUpdate> {
  const { tree, path: directory } = parseAddress(target);
  const packages = await readPackages(files, options);
  const builtPaths = new Set(packages.map(({ path }) => joinTreePath(directory, path)));
  return packageUpdate(tree, compareAddition(packages, directory), {
    ...options,
    builtPaths,
    maxDelete: 1,
  });
}

/** Returns the update that makes a tree the repository of a folder. */
export function folderUpdate(
  folder: PackageFolder,
  tree: string,
  { importer, ...options }: UpdateOptions,
): TreeUpdate {
  return packageUpdate(tree, folder.compare(importer), options);
}

/** Returns the update that merges the result of an import into a repository. */
export function mergeUpdate(
  fetched: FetchedPackages,
  tree: string,
  options: UpdateOptions,
): TreeUpdate {
  return packageUpdate(tree, compareImport(fetched), options);
}

/** Who adds packages, and where. The options of `smalti add` keep their meaning. */
export interface AddPackagesOptions
  extends PackageOptions,
    Pick<
      PublishDirectoryOptions,
      "trust" | "signer" | "writers" | "signal" | "onProgress" | "onWarning" | "dryRun" | "propose"
    > {}

/**
 * Adds `.deb`, `.rpm`, npm and Python packages to the repository at `target`, a `TREE[/DIR]`, as `smalti add` does: in one
 * update with their indices, which it repeats for ten minutes while other publishers are faster. Throws BAD_PACKAGE,
 * VERSION_EXISTS, FOREIGN_INDEX, and otherwise as {@link publishDirectory}.
 */
export async function addPackages(
  files: readonly string[],
  target: string,
  options: AddPackagesOptions,
): Promise<PublishDirectoryResult> {
  options.signal?.throwIfAborted();
  const result = await updateTree(
    { ...sessionOf(options), latestDateS: () => options.dateS },
    await additionUpdate(files, target, options),
  );
  return {
    ...result.plan.counts,
    published: result.kind === "published" ? result.published : undefined,
  };
}
