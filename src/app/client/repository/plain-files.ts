// The files of a served folder that are no packages.

import { foreignIndexError, formatOfPath } from "../../shared/packages/index.ts";
import {
  isBookkeeping,
  markerDirectory,
  removedDirectory,
} from "../../shared/repository-layout/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { ManagedPaths } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";
import { findRepository, RepositoryFiles } from "./repository-files.ts";

/** Returns those of some paths that the tree has, and that these differences leave alone. */
export async function remaining(
  paths: Iterable<string>,
  differences: readonly OrderedDifference[],
  edit: RepositoryEdit,
): Promise<readonly string[]> {
  const kept = new Set(paths);
  for (const { path } of differences) kept.delete(path);
  for (const path of kept)
    if (((await edit.entry(path))?.kind ?? "directory") === "directory") kept.delete(path);
  return [...kept];
}

/** Returns the files of the folder that the tree has at the same path, as after a run that did not look for packages. */
export async function plainCopies(
  candidates: ReadonlyMap<string, FileLeaf>,
  { files }: RepositoryEdit,
): Promise<readonly string[]> {
  if (await files.entry(markerDirectory)) return [];
  const copies: string[] = [];
  for (const [path, leaf] of await files.leaves(""))
    if (
      leaf.kind === "file" &&
      leaf.digest === candidates.get(path)?.digest &&
      !formatOfPath(path) &&
      !(await findRepository(files, path))
    )
      copies.push(path);
  return copies;
}

/** The gate for plain files. It leaves out a deletion of what any repository manages, and throws FOREIGN_INDEX for a write. */
export async function* unmanaged(
  differences: readonly OrderedDifference[],
  { files, supplied }: { readonly files: RepositoryFiles; readonly supplied: ReadonlySet<string> },
  isTaken: (path: string) => boolean,
): AsyncGenerator<OrderedDifference> {
  for (const one of differences) {
    const isIndex = /^(dists\/[^/]+\/(In)?Release|repodata\/repomd\.xml)$/.test(one.path);
    if (!isIndex && !isTaken(one.path) && !(await isManaged(one, files, supplied))) yield one;
    else if (one.after !== undefined) throw foreignIndexError(one.path);
  }
}

async function isManaged(
  { path, before }: OrderedDifference,
  files: RepositoryFiles,
  supplied: ReadonlySet<string>,
): Promise<boolean> {
  if (isBookkeeping(path) || path.includes(`/${markerDirectory}/`)) return true;
  const found = await findRepository(files, path);
  if (found === undefined) return false;
  const repository =
    found.directory === ""
      ? files
      : new RepositoryFiles({ ...files.place, directory: found.directory });
  if (formatOfPath(found.path) === undefined)
    return (
      isBookkeeping(found.path) ||
      (await new ManagedPaths(repository).generatorOf(found.path)) !== undefined
    );
  if (before !== undefined) return repository !== files || !supplied.has(path);
  return (await repository.entry(`${removedDirectory}/${found.path}`)) !== undefined;
}
