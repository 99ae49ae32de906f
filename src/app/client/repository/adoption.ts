import { CodedError, shellQuote } from "../../../core/base/index.ts";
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
  whole: AdoptedArchive,
  directory: string,
  gpgKey: string | false | undefined,
): Compare {
  return compareGuardedEdit(directory, async (edit, remote) => {
    await chooseSigner(whole, gpgKey, { edit, remote });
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
    for (const [path, content] of archive.files) await edit.put(path, content);
    return packages.length;
  });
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
    `note: skipped the suites that had been removed here: ${removed.join(", ")}; to restore one, use: smalti rollback`,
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

/** The users of a signed archive must keep getting a signature that they accept. */
async function chooseSigner(
  archive: AdoptedArchive,
  gpgKey: string | false | undefined,
  { edit, remote }: { readonly edit: RepositoryEdit; readonly remote: Remote },
): Promise<void> {
  const { signatures } = archive;
  if (gpgKey === undefined && signatures.size > 0)
    throw new CodedError(
      "UNSIGNABLE",
      "this archive is signed, and its users trust that key; name it with --gpg-key. If the writers sign with a key that the users have, pass --no-gpg-key",
    );
  if (gpgKey === undefined) return;
  await chooseGpgKey(edit, gpgKey);
  if (gpgKey === false) return refuseUnsigned([...signatures.keys()], edit, remote);
  const fingerprint = await secretFingerprint(gpgKey);
  warnOfNewSignatures(archive, remote);
  const keys = new Set<string>();
  for (const [path, signed] of signatures) {
    const signers = await signersOf(signed);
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

function warnOfNewSignatures(
  { signatures, suites, furtherLists }: AdoptedArchive,
  { warn }: Remote,
): void {
  for (const name of [...suites.keys()].filter((one) => !signatures.has(`dists/${one}/Release`)))
    warn(
      `warning: the unsigned suite ${name} gets a signature; apt warns its users until they have the key`,
    );
  if (furtherLists !== undefined && !signatures.has("repodata/repomd.xml"))
    warn("warning: the unsigned repodata/repomd.xml gets a signature");
}

/** Deletes the indices of a published copy of the archive. */
async function dropBelow(directory: string, edit: RepositoryEdit): Promise<void> {
  for (const path of (await edit.files.leaves(directory)).keys()) await edit.drop(path);
}

/** apt stops when one of these fields changes, so either the users of the tree or those of the archive would suffer. */
function refuseOtherFields(
  name: string,
  { here, there }: Readonly<Record<"here" | "there", Suite>>,
  edit: RepositoryEdit,
): void {
  for (const field of ["Origin", "Label"]) {
    const [own, other] = [here.fields.get(field) ?? "", there.fields.get(field) ?? ""];
    if (own === other) continue;
    throw new CodedError(
      "USAGE",
      `the ${field} of ${name} is ${JSON.stringify(own)} here, and ${JSON.stringify(other)} in the archive; nothing was changed. Change it in the archive, or run: smalti repo set ${shellQuote(edit.files.address)} --${field.toLowerCase()} ${shellQuote(other)}`,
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
    if (isOwnRelease(text)) refuseOtherFields(name, { here: published, there: suite }, edit);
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
