import { posix } from "node:path";
import { CodedError, type Digest, isDigest } from "../../../core/base/index.ts";
import { parsePath } from "../../../core/mirror/index.ts";
import { formatOfPath } from "../../shared/packages/index.ts";
import { removedDirectory } from "../../shared/repository-layout/index.ts";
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
    (await tree.file(treePath)) ? treePath : `${treePath}/-/`,
  );
  if (found === undefined) return [];
  const files = new RepositoryFiles({ ...place, directory: found.directory });
  const target = found.path.replace(/\/-\/$/, "");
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
  const paths = [target];
  for (const directory of [target, `${target}/-`])
    for (const above of ["", `${removedDirectory}/`])
      paths.push(
        ...(await files.list(above + directory)).map((name) => posix.join(directory, name)),
      );
  const versions: PackageVersion[] = [];
  for (const path of new Set(paths.filter(formatOfPath))) {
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
