// The updates that put packages into a repository.

import type { Compare } from "../changes/index.ts";
import { collectChanges, parseAddress } from "../changes/index.ts";
import { joinTreePath } from "../publish/index.ts";
import type { Additions, FetchedPackages, PackageOptions } from "../repository/index.ts";
import { compareAddition, compareImport, type PackageFolder } from "../repository/index.ts";
import { checkEditable } from "./edits.ts";
import type { TreeUpdate, UpdateOptions } from "./update-tree.ts";

/** Old indices are deleted, whatever `options` say about packages. */
function packageUpdate(tree: string, compare: Compare, options: UpdateOptions): TreeUpdate {
  checkEditable(tree);
  return {
    tree,
    options: { ...options, delete: true },
    findChanges: (remote) => collectChanges(compare, remote, options),
  };
}

/** Returns the update that adds packages to the repository at `TREE[/DIR]`. Throws USAGE. */
export function additionUpdate(
  additions: Additions,
  target: string,
  options: UpdateOptions & PackageOptions,
): TreeUpdate {
  const { tree, path: directory } = parseAddress(target);
  const builtPaths = new Set(additions.packages.map(({ path }) => joinTreePath(directory, path)));
  return packageUpdate(tree, compareAddition(additions, directory, options), {
    ...options,
    builtPaths,
    maxDelete: 1,
  });
}

/** Returns the update that edits the repository at `TREE[/DIR]`. `edit` gets the directory. Throws USAGE. */
export function repositoryUpdate(
  target: string,
  edit: (directory: string) => Compare,
  options: UpdateOptions,
): TreeUpdate {
  const { tree, path: directory } = parseAddress(target);
  return packageUpdate(tree, edit(directory), { ...options, isEdit: true, maxDelete: 1 });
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
  const isWitnessed = options.source !== undefined;
  return packageUpdate(tree, compareImport(fetched, { isWitnessed }), options);
}
