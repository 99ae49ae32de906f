import { aptFormat } from "../../shared/packages/index.ts";
import { isAptName } from "../../shared/repository-layout/index.ts";
import type { Compare, CompareOptions, Remote } from "../changes/index.ts";
import { asDirectory, findDestination } from "../publish/index.ts";
import { ChangeSet, inTheWay } from "./change-set.ts";
import { findUnsigned, mainSignaturePath, signingAdvice } from "./index-signing.ts";
import { RepositoryEdit } from "./repository-edit.ts";

/** Returns the comparison that edits the repository in a directory of a tree. `change` returns its number of local files. */
export function compareEdit(
  directory: string,
  change: (
    edit: RepositoryEdit,
    remote: Remote,
    options: CompareOptions,
  ) => Promise<number | undefined>,
): Compare {
  return ChangeSet.comparing(async (changes, remote, options) => {
    const edit = await RepositoryEdit.open(remote, directory, changes);
    const { obstacle } = asDirectory(
      await findDestination(remote.client, { ...edit.files.place, path: directory }),
    );
    if (obstacle !== undefined) throw inTheWay(obstacle.path);
    const localFiles = (await change(edit, remote, options)) ?? 0;
    await edit.finish();
    await noteNewSuites(edit);
    await noteNewComponents(edit);
    await noteIfUnsigned(edit, remote);
    return { localFiles, treeRoot: await remote.client.rootOf(await remote.head, remote.tree) };
  });
}

/** Like {@link compareEdit}, for the edits whose results a job of 0.4.0 would undo. */
export const compareGuardedEdit: typeof compareEdit = (directory, change) =>
  compareEdit(directory, (edit, ...rest) => {
    edit.guard(true);
    return change(edit, ...rest);
  });

/** An index that has a signature needs no request for the rules. */
export async function noteIfUnsigned(edit: RepositoryEdit, remote: Remote): Promise<void> {
  const paths: string[] = [];
  for (const path of edit.signedTexts.keys())
    if (!(await edit.entry(mainSignaturePath(path)))) paths.push(path);
  if (paths.length > 0 && (await findUnsigned(paths, edit, remote)).length > 0)
    remote.onSlip(`apt and dnf refuse an unsigned index; to sign it, ${signingAdvice(edit.files)}`);
}

/** A typing error, or a forgotten `--suite`, makes a suite that no user has. */
async function noteNewSuites(edit: RepositoryEdit): Promise<void> {
  for (const path of edit.signedTexts.keys()) {
    if (!path.startsWith("dists/") || (await edit.files.entry(path))) continue;
    const others = (await edit.list("dists")).filter(isAptName).join(", ");
    if (others !== "") edit.warn(`note: ${path.split("/")[1]} is a new suite, beside ${others}`);
  }
}

async function noteNewComponents(edit: RepositoryEdit): Promise<void> {
  const paths = edit
    .editsOf(aptFormat)
    .keys()
    .map((index) => index.split("/", 3).join("/"));
  for (const path of new Set(paths)) {
    const [, suite, component] = path.split("/");
    if ((await edit.files.entry(`dists/${suite}/Release`)) && !(await edit.files.entry(path)))
      edit.warn(
        `note: ${component} is a new component of ${suite}; its users must add it to their sources`,
      );
  }
}
