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
import type { Compare, Remote } from "../changes/index.ts";
import { Admission, type Candidate } from "./admission.ts";
import type { AdoptedArchive } from "./adopted-archive.ts";
import { compareGuardedEdit } from "./compare-edit.ts";
import { secretFingerprint, signersOf } from "./gnupg.ts";
import { suiteScope } from "./removals.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import { chooseGpgKey, refuseUnsigned } from "./set-settings.ts";

/** Makes the repository in a directory of a tree continue an archive. `gpgKey`: `false` if the writers sign alone. */
export function compareAdoption(
  archive: AdoptedArchive,
  directory: string,
  gpgKey: string | false | undefined,
): Compare {
  return compareGuardedEdit(directory, async (edit, remote) => {
    await chooseSigner(archive, gpgKey, { edit, remote });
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
    for (const [path, content] of archive.files) await edit.put(path, content);
    return packages.length;
  });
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

/** The users of a signed archive must keep getting a signature that they accept. */
async function chooseSigner(
  { signatures, suites }: AdoptedArchive,
  gpgKey: string | false | undefined,
  { edit, remote }: { readonly edit: RepositoryEdit; readonly remote: Remote },
): Promise<void> {
  if (gpgKey === undefined && signatures.size > 0)
    throw new CodedError(
      "UNSIGNABLE",
      "this archive is signed, and its users trust that key; name it with --gpg-key. If the writers sign with a key that the users have, pass --no-gpg-key",
    );
  if (gpgKey === undefined) return;
  await chooseGpgKey(edit, gpgKey);
  if (gpgKey === false) return refuseUnsigned([...signatures.keys()], edit, remote);
  const fingerprint = await secretFingerprint(gpgKey);
  for (const name of [...suites.keys()].filter((one) => !signatures.has(`dists/${one}/Release`)))
    remote.warn(
      `warning: the unsigned suite ${name} gets a signature; apt warns its users until they have the key`,
    );
  const keys = new Set<string>();
  for (const [path, files] of signatures) {
    const signers = await signersOf(files);
    if (!signers.some(({ primary }) => primary === fingerprint))
      throw new CodedError(
        "UNSIGNABLE",
        `${path} has no valid signature of the key ${fingerprint}, so its users may not trust that key; pass the one that signed it`,
      );
    for (const { key } of signers) keys.add(key);
  }
  if (keys.size > 1)
    throw new CodedError(
      "UNSIGNABLE",
      "several keys or subkeys have signed this archive, and a repository has only one; once all users have that one, sign the archive with it alone, and adopt it then",
    );
  for (const gpgSubkey of keys) edit.configure({ gpgSubkey });
}

/** Deletes the indices of a published copy of the archive. */
async function dropBelow(directory: string, edit: RepositoryEdit): Promise<void> {
  for (const path of (await edit.files.leaves(directory)).keys()) await edit.drop(path);
}

async function adoptSuites(
  { suites, indices, aliases }: AdoptedArchive,
  edit: RepositoryEdit,
): Promise<void> {
  const replaced = new Map<string, Suite>();
  for (const [name, suite] of suites) {
    const text = (await edit.read(`dists/${name}/Release`))?.toString() ?? "";
    const published = parseRelease(text);
    if (!isOwnRelease(text)) await dropBelow(`dists/${name}`, edit);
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
