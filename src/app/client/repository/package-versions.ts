import { posix } from "node:path";
import { CodedError, type Digest, isDigest } from "../../../core/base/index.ts";
import { parsePath } from "../../../core/mirror/index.ts";
import { formatOfPath } from "../../shared/packages/index.ts";
import { removedDirectory } from "../../shared/repository-layout/index.ts";
import { findHolders } from "./listings.ts";
import { ManagedPaths } from "./managed-paths.ts";
import { findRepository, RepositoryFiles, type RepositoryPlace } from "./repository-files.ts";

/** A package file that a repository has, or once had. */
export interface PackageVersion {
  /** `TREE/PATH`. */
  readonly path: string;
  readonly content: Digest;
  readonly isPresent: boolean;
}

/** Returns the package file at a path of a tree, or all versions in the directory of one package; otherwise none. Throws USAGE for an index. */
export async function findVersions(
  place: Omit<RepositoryPlace, "directory">,
  treePath: string,
): Promise<readonly PackageVersion[]> {
  if (!parsePath(treePath).ok) return [];
  const tree = new RepositoryFiles({ ...place, directory: "" });
  const found = await findRepository(
    tree,
    (await tree.file(treePath)) ? treePath : `${treePath}/-/x.rpm`,
  );
  if (found === undefined) return [];
  const files = new RepositoryFiles({ ...place, directory: found.directory });
  const target = found.path.replace(/\/-\/x\.rpm$/, "");
  // Every later edit must read the index.
  if (
    !target.endsWith(".metadata") &&
    (await files.file(target)) &&
    (await new ManagedPaths(files).generatorOf(target))
  )
    throw new CodedError(
      "USAGE",
      `${JSON.stringify(treePath)} is part of an index; take down the package, and then an earlier index with --height`,
    );
  const paths = [target, ...(await pathsBelow(files, target))];
  const versions: PackageVersion[] = [];
  const listed = await findHolders(files, new Set(paths.filter((path) => !formatOfPath(path))));
  for (const path of new Set(paths.filter((one) => formatOfPath(one) ?? listed.has(one)))) {
    const leaf = await files.file(path);
    const content =
      leaf?.digest ?? (await files.read(`${removedDirectory}/${path}`))?.toString().trim();
    if (isDigest(content))
      versions.push({
        path: `${place.tree}/${files.inTree(path)}`,
        content,
        isPresent: leaf !== undefined,
      });
  }
  return versions;
}

/** The present and the removed files in the directory of one package. */
async function pathsBelow(files: RepositoryFiles, target: string): Promise<readonly string[]> {
  const paths: string[] = [];
  // The builds for single suites are in directories of their own.
  const below = /^pool\/[^/]+$/.test(target) ? [target, `${removedDirectory}/${target}`] : [];
  const suites = (await Promise.all(below.map((path) => files.list(path))))
    .flat()
    .filter((name) => !formatOfPath(`${target}/${name}`));
  for (const directory of [target, ...["-", ...suites].map((name) => `${target}/${name}`)])
    for (const above of ["", `${removedDirectory}/`])
      for (const name of await files.list(above + directory))
        paths.push(posix.join(directory, name));
  return paths;
}
