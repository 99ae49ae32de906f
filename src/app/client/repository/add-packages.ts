import { stat } from "node:fs/promises";
import { basename } from "node:path";
import { CodedError, shellQuote } from "../../../core/base/index.ts";
import { isCovered, signingRules } from "../../../core/mirror/index.ts";
import type { InspectedPackage } from "../../shared/packages/index.ts";
import { inspectPackage } from "../../shared/packages/index.ts";
import { isAptName, signedPatterns } from "../../shared/repository-layout/index.ts";
import type { Compare, Remote } from "../changes/index.ts";
import { fileChangedError, resolveFile, scanFile } from "../local/index.ts";
import { asDirectory, certifiedPolicy, findDestination, joinTreePath } from "../publish/index.ts";
import { ChangeSet, inTheWay } from "./change-set.ts";
import { RepositoryEdit } from "./repository-edit.ts";
import type { FileLeaf } from "./repository-files.ts";

/** Where and when packages are added. */
export interface PackageOptions {
  /** For Debian packages. Default: `stable`. */
  readonly suite?: string | undefined;
  /** For Debian packages. Default: `main`. */
  readonly component?: string | undefined;
  /** The latest date that new indices may have, POSIX seconds. Builders that must agree pass the same. */
  readonly dateS?: number | undefined;
}

/** A package file that has been read. */
export interface LocalPackage extends InspectedPackage {
  readonly leaf: FileLeaf;
  readonly file: string;
}

/** Returns `undefined` for a file of another type. Throws USAGE, BAD_PACKAGE, BAD_LOCAL_TREE, LOCAL_CHANGED. */
export async function readPackage(
  name: string,
  { suite = "stable", component = "main" }: PackageOptions,
): Promise<LocalPackage | undefined> {
  const invalid = [suite, component].find((one) => !isAptName(one));
  if (invalid !== undefined)
    throw new CodedError(
      "USAGE",
      `${JSON.stringify(invalid)} cannot name a suite or component; use letters, digits and . _ + -`,
    );
  const file = await resolveFile(name);
  const version = (): Promise<string> =>
    stat(file, { bigint: true }).then(({ ino, size, ctimeNs }) => `${ino} ${size} ${ctimeNs}`);
  const before = await version();
  const { leaf } = await scanFile(file);
  if (leaf.kind !== "file") throw fileChangedError(file);
  const found = await inspectPackage({ ...leaf, file, name: basename(name) }, { suite, component });
  // The digest of half a file must not become permanent with the metadata of the whole.
  if ((await version()) !== before) throw fileChangedError(file);
  return found && { ...found, leaf, file };
}

/** Reads files that must all be packages. */
export async function readPackages(
  names: readonly string[],
  options: PackageOptions,
): Promise<readonly LocalPackage[]> {
  const packages: LocalPackage[] = [];
  for (const name of names) {
    const found = await readPackage(name, options);
    if (found === undefined)
      throw new CodedError(
        "BAD_PACKAGE",
        `${JSON.stringify(name)} is no .deb, .rpm, npm .tgz, .whl or Python .tar.gz; for other files, use: smalti publish FILE TREE`,
      );
    packages.push(found);
  }
  return packages;
}

/** Adds packages to the repository in a directory of a tree. */
export function compareAddition(packages: readonly LocalPackage[], directory: string): Compare {
  return ChangeSet.comparing(async (changes, remote) => {
    const edit = await RepositoryEdit.open(remote, directory, changes);
    const { obstacle } = asDirectory(
      await findDestination(remote.client, { ...edit.files.place, path: directory }),
    );
    if (obstacle !== undefined) throw inTheWay(obstacle.path);
    await edit.prepare(packages.map(({ path }) => path));
    for (const one of packages) {
      await edit.add(one);
      edit.enter(one);
    }
    await edit.finish();
    await noteIfUnsigned(new Set(packages.map(({ index }) => index)), edit, remote);
    return {
      localFiles: packages.length,
      treeRoot: await remote.client.rootOf(await remote.head, remote.tree),
    };
  });
}

async function noteIfUnsigned(
  indices: ReadonlySet<string>,
  { files }: RepositoryEdit,
  { trust, writers, tree, onSlip }: Remote,
): Promise<void> {
  const unsigned: string[] = [];
  for (const index of indices) {
    const path = index.replace(/[^/]+\/[^/]+\/Packages\.gz$/, "Release");
    const signature = path.endsWith("Release")
      ? path.replace(/Release$/, "InRelease")
      : `${path}.asc`;
    if (!path.endsWith(".json") && !(await files.entry(signature)))
      unsigned.push(files.inTree(path));
  }
  if (unsigned.length === 0) return;
  const rules = signingRules((await certifiedPolicy(trust, writers())) ?? { publishers: [] });
  if (
    unsigned.every((path) => rules.some(({ rule }) => rule.tree === tree && isCovered(rule, path)))
  )
    return;
  const patterns = signedPatterns(joinTreePath(tree, files.place.directory))
    .map(shellQuote)
    .join(" ");
  onSlip(
    `apt and dnf refuse an unsigned index; to sign it, an administrator runs: smalti key create archive; then: smalti key sign archive ${patterns}`,
  );
}
