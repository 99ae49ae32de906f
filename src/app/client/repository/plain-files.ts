// The files of a served folder that are no packages.

import { foreignIndexError, formatOfPath } from "../../shared/packages/index.ts";
import {
  isBookkeeping,
  markerDirectory,
  removedDirectory,
} from "../../shared/repository-layout/index.ts";
import { directoriesAbove } from "../local/index.ts";
import type { OrderedDifference } from "../publish/index.ts";
import { type ChangeSet, inTheWay } from "./change-set.ts";
import { findHolders } from "./listings.ts";
import { ManagedPaths } from "./managed-paths.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";
import { findRepository, RepositoryFiles } from "./repository-files.ts";

/** Returns those of some paths that the tree has, and that these differences leave alone. */
export async function findUntouchedFiles(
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
export async function filterPlainChanges(
  differences: readonly OrderedDifference[],
  { files, supplied }: { readonly files: RepositoryFiles; readonly supplied: ReadonlySet<string> },
  isTaken: (path: string) => boolean,
): Promise<readonly OrderedDifference[]> {
  const passed: OrderedDifference[] = [];
  for (const one of differences) {
    const isIndex = /^(dists\/[^/]+\/(In)?Release|repodata\/repomd\.xml)$/.test(one.path);
    if (!isIndex && !isTaken(one.path) && !(await isManaged(one, files, supplied)))
      passed.push(one);
    else if (one.after !== undefined) throw foreignIndexError(one.path);
  }
  return passed;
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
  if (found.path === "simple/index.html")
    return (
      before === undefined && (await repository.entry(`${markerDirectory}/python`)) !== undefined
    );
  const isListed = async (): Promise<boolean> =>
    (await findHolders(repository, new Set([found.path]))).size > 0;
  if (formatOfPath(found.path) === undefined)
    return (
      isBookkeeping(found.path) ||
      (await new ManagedPaths(repository).generatorOf(found.path)) !== undefined ||
      (before !== undefined && (await isListed()))
    );
  if (before !== undefined) return !supplied.has(path) || isListed();
  return (await repository.entry(`${removedDirectory}/${found.path}`)) !== undefined;
}

/** Throws KIND_CHANGED if a plain file would replace a directory that stays, or the reverse. */
export function refuseClashes(
  sent: readonly OrderedDifference[],
  all: readonly OrderedDifference[],
  changes: ChangeSet,
): void {
  const deleted = new Set(sent.flatMap(({ path, after }) => (after ? [] : path)));
  const staying = all.flatMap(({ path, isReplaced }) =>
    isReplaced && !deleted.has(path) && !changes.isDeleted(path) ? path : [],
  );
  const files = new Set([...staying, ...changes.written]);
  const directories = new Set([...files].flatMap(directoriesAbove));
  for (const { path, after } of sent)
    if (after && (directories.has(path) || directoriesAbove(path).some((one) => files.has(one))))
      throw inTheWay(path);
}
