import type { Compare, CompareOptions, Remote } from "../changes/index.ts";
import { asDirectory, findDestination } from "../publish/index.ts";
import { ChangeSet, inTheWay } from "./change-set.ts";
import { findUnsigned, signingAdvice } from "./index-signing.ts";
import { RepositoryEdit } from "./repository-edit.ts";

/** Returns the comparison that edits the repository in a directory of a tree. `change` returns its number of local files. */
export function editRepository(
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
    await noteIfUnsigned(edit, remote);
    return { localFiles, treeRoot: await remote.client.rootOf(await remote.head, remote.tree) };
  });
}

/** An index that has a signature needs no request for the rules. */
async function noteIfUnsigned(edit: RepositoryEdit, remote: Remote): Promise<void> {
  const paths: string[] = [];
  for (const path of edit.signedTexts.keys())
    if (!(await edit.entry(path.replace(/Release$/, "InRelease").replace(/xml$/, "xml.asc"))))
      paths.push(path);
  if (paths.length > 0 && (await findUnsigned(paths, edit, remote)).length > 0)
    remote.onSlip(`apt and dnf refuse an unsigned index; to sign it, ${signingAdvice(edit.files)}`);
}
