import { CodedError } from "../../../core/base/index.ts";
import {
  aptFormat,
  aptPlaceOf,
  formatOfIndex,
  isOwnRelease,
  isOwnRepomd,
  parseRelease,
  rpmFormat,
  type Suite,
  writeRepodata,
  writeSuites,
} from "../../shared/packages/index.ts";
import {
  markerDirectory,
  removedDirectory,
  removedPath,
} from "../../shared/repository-layout/index.ts";
import type { Compare } from "../changes/index.ts";
import { Admission, type Candidate } from "./admission.ts";
import type { AdoptedArchive } from "./adopted-archive.ts";
import { adoptSignatures } from "./adoption-signatures.ts";
import { compareGuardedEdit } from "./compare-edit.ts";
import { suiteScope } from "./removals.ts";
import type { RepositoryEdit } from "./repository-edit.ts";

/** Makes the repository in a directory of a tree continue an archive. `gpgKey`: `false` if the writers sign alone. */
export function compareAdoption(
  whole: AdoptedArchive,
  directory: string,
  gpgKey: string | false | undefined,
): Compare {
  return compareGuardedEdit(directory, async (edit, remote) => {
    await adoptSignatures(whole, gpgKey, { edit, remote });
    const archive = await withoutRemovedSuites(whole, edit);
    if (archive.suites.size > 0) await adoptSuites(archive, edit);
    const { furtherLists } = archive;
    const packages = await withoutRemoved(archive.packages, edit);
    if (furtherLists !== undefined) {
      if (!isOwnRepomd(String(await edit.read("repodata/repomd.xml"))))
        await dropBelow("repodata", edit);
      await edit.markFormat(rpmFormat);
      edit.writeWith(rpmFormat, (edits) => writeRepodata(edits, edit, furtherLists));
    }
    const admission = await Admission.open(edit, packages);
    for (const one of packages) await admission.admit(one);
    await copyFiles(archive, edit);
    return packages.length;
  });
}

/** A repeated adoption replaces no key or settings of clients: the repository's may be newer. */
async function copyFiles(
  { files, furtherLists = [] }: AdoptedArchive,
  edit: RepositoryEdit,
): Promise<void> {
  const isRepeated = (await edit.entry(markerDirectory)) !== undefined;
  for (const [path, content] of files) {
    const isList = furtherLists.some((one) => one.includes(`href="${path}"`));
    const present = isRepeated && !isList ? await edit.files.file(path) : undefined;
    if (present === undefined) await edit.put(path, content);
    else if (present.digest !== content.leaf.digest)
      edit.warn(
        `note: kept ${JSON.stringify(path)}, which differs in the archive; to replace it, use: smalti publish FILE TREE/PATH`,
      );
  }
}

/** Leaves out the suites that were removed here since an earlier adoption. */
async function withoutRemovedSuites(
  archive: AdoptedArchive,
  edit: RepositoryEdit,
): Promise<AdoptedArchive> {
  const removed: string[] = [];
  for (const name of archive.suites.keys())
    if (!(await edit.entry(`dists/${name}`)) && (await edit.entry(removedPath(`dists/${name}`))))
      removed.push(name);
  if (removed.length === 0) return archive;
  edit.warn(
    `note: skipped the suites that had been removed here: ${removed.join(", ")}; to restore one, use: smalti rollback TREE HEIGHT`,
  );
  const isKept = (index: string): boolean =>
    !removed.some((name) => index.startsWith(`dists/${name}/`));
  return {
    ...archive,
    suites: new Map([...archive.suites].filter(([name]) => !removed.includes(name))),
    aliases: new Map([...archive.aliases].filter(([, name]) => !removed.includes(name))),
    indices: new Set([...archive.indices].filter(isKept)),
    packages: archive.packages.filter(({ index }) => isKept(index)),
  };
}

/** The old archive still has what was removed here since an earlier adoption. */
async function withoutRemoved(
  all: readonly Candidate[],
  edit: RepositoryEdit,
): Promise<readonly Candidate[]> {
  if (!(await edit.entry(removedDirectory))) return all;
  const records = all.map(({ index, path, text }) => {
    const scope = aptFormat.indexPath.test(index) ? suiteScope(aptPlaceOf(index).suite) : "";
    return removedPath(scope + formatOfIndex(index).describe(path, text).defaultPath);
  });
  await edit.files.prefetch(records);
  const found = await Array.fromAsync(records, (path) => edit.entry(path));
  const removed = [...new Set(all.filter((_, i) => found[i]).map(({ path }) => path))];
  if (removed.length > 0)
    edit.warn(
      `note: skipped ${removed.length} that had been removed here, such as ${JSON.stringify(removed[0])}; to restore one, use: smalti add TREE FILE`,
    );
  return all.filter((_, i) => !found[i]);
}

/** Deletes the indices of a published copy of the archive. */
async function dropBelow(directory: string, edit: RepositoryEdit): Promise<void> {
  for (const path of (await edit.files.leaves(directory)).keys()) await edit.drop(path);
}

/** apt stops when one of these fields changes, so either the users of the tree or those of the archive would suffer. */
function refuseOtherFields(
  name: string,
  { here, there }: Readonly<Record<"here" | "there", Suite>>,
): void {
  for (const field of ["Origin", "Label"]) {
    const [own, other] = [here.fields.get(field) ?? "", there.fields.get(field) ?? ""];
    if (own === other) continue;
    throw new CodedError(
      "USAGE",
      `the ${field} of ${name} is ${JSON.stringify(own)} here, and ${JSON.stringify(other)} in the archive; nothing was changed. Change it in the archive, or here; see: smalti repo set --help`,
    );
  }
}

async function adoptSuites(
  { suites, indices, aliases }: AdoptedArchive,
  edit: RepositoryEdit,
): Promise<void> {
  const replaced = new Map<string, Suite>();
  for (const [name, suite] of suites) {
    const text = (await edit.read(`dists/${name}/Release`))?.toString() ?? "";
    const published = parseRelease(text);
    if (isOwnRelease(text)) refuseOtherFields(name, { here: published, there: suite });
    else await dropBelow(`dists/${name}`, edit);
    const files = isOwnRelease(text) ? published.files : suite.files;
    replaced.set(name, { ...suite, files, dateS: Math.max(suite.dateS, published.dateS) });
  }
  const [{ fields, architectures } = parseRelease("")] = suites.values();
  // New suites get the fields of the first one.
  if (!(await edit.entry(`${markerDirectory}/apt`)))
    edit.configure({
      origin: fields.get("Origin") ?? "",
      label: fields.get("Label") ?? "",
      ...(architectures.length > 0 && { architectures }),
    });
  await edit.markFormat(aptFormat);
  for (const index of indices) edit.touch(index);
  for (const [alias, target] of aliases)
    await edit.put(`dists/${alias}`, { leaf: { kind: "link", target } });
  edit.writeWith(aptFormat, (edits) => writeSuites(edits, edit, replaced));
}
