// What a rollback restores beside entries: whatever the old state knew, and the present one has lost.

import type { Digest } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import {
  aptFormat,
  aptPlaceOf,
  continuedSuite,
  formatOfIndex,
  furtherLists,
  readSuites,
  rpmFormat,
  type Suite,
  writeRepodata,
  writeSuites,
} from "../../shared/packages/index.ts";
import {
  gpgKeyPath,
  markerDirectory,
  removedDirectory,
  removedPath,
  settingsPath,
} from "../../shared/repository-layout/index.ts";
import type { Remote } from "../changes/index.ts";
import { compareTrees } from "../publish/index.ts";
import { areSignaturesReplaced, findUnsigned, signedIndices } from "./index-signing.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { RepositoryFiles } from "./repository-files.ts";
import { readSettings } from "./settings.ts";

/** Restores markers and the records of removals. It deletes none, so no version can get other bytes. Call it before other changes. */
export async function restoreBookkeeping(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  remote: Remote,
): Promise<void> {
  if (await hasLostSettings(edit, old)) await restoreSettings(edit, old, remote);
  for (const [name, leaf] of await findLost(markerDirectory, edit.files, old))
    if (![gpgKeyPath, settingsPath].includes(`${markerDirectory}/${name}`))
      await edit.put(`${markerDirectory}/${name}`, { leaf });
  const records = await findLost(removedDirectory, edit.files, old);
  await edit.files.prefetch([...records.keys()].flatMap((path) => [path, removedPath(path)]));
  // A package that was added again needs no record.
  for (const [path, leaf] of records)
    if (path.endsWith("/index.json") || !(await edit.entry(path)))
      await edit.put(removedPath(path), { leaf });
}

/** Returns the files below a directory that only the old state has. */
async function findLost(
  directory: string,
  present: RepositoryFiles,
  old: RepositoryFiles,
): Promise<ReadonlyMap<string, Leaf>> {
  const rootIn = async (state: RepositoryFiles): Promise<Digest | undefined> => {
    const entry = await state.entry(directory);
    return entry?.kind === "directory" ? entry.root : undefined;
  };
  const lost = new Map<string, Leaf>();
  for await (const batch of compareTrees(old.place.client, {
    before: await rootIn(present),
    after: await rootIn(old),
  }))
    for (const { path, before, after } of batch)
      if (before === undefined && after !== undefined) lost.set(path, after);
  return lost;
}

/** Gives some indices their old fields, settings and further lists, unless the repository has newer ones. */
export async function restoreHeaders(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  { indices, remote }: { readonly indices: readonly string[]; readonly remote: Remote },
): Promise<void> {
  const suites = new Set(
    indices.filter((one) => aptFormat.indexPath.test(one)).map((one) => aptPlaceOf(one).suite),
  );
  const hasRpm = indices.some((one) => rpmFormat.indexPath.test(one));
  if (suites.size === 0 && !hasRpm) return;
  const isRevived = await hasLostSigner(edit, old, remote);
  if (isRevived) await restoreSettings(edit, old, remote);
  for (const index of indices.filter((one) => formatOfIndex(one).merge === undefined)) {
    // An empty index must return too.
    if (!(await old.entry(index)) || (await edit.entry(index))) continue;
    await edit.markFormat(formatOfIndex(index));
    edit.touch(index);
  }
  if (suites.size > 0 || isRevived) await restoreSuites(edit, old, { suites, isRevived });
  if (hasRpm) await restoreLists(edit, old, { isRevived });
}

/** Whether the old state has settings, and the present one has none that apt or dnf would use. */
async function hasLostSettings(edit: RepositoryEdit, old: RepositoryFiles): Promise<boolean> {
  if (!(await old.entry(settingsPath))) return false;
  for (const { name } of [aptFormat, rpmFormat])
    if (await edit.entry(`${markerDirectory}/${name}`)) return !(await edit.entry(settingsPath));
  return true;
}

/** Whether nothing signs the indices that a GnuPG key signed, as when a job has created a deleted repository anew. */
async function hasLostSigner(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  remote: Remote,
): Promise<boolean> {
  if ((await readSettings(old)).gpgKey === undefined || (await hasLostSettings(edit, old)))
    return false;
  const present = { files: edit.files, settings: await readSettings(edit) };
  return (await findUnsigned(await signedIndices(old), present, remote)).length > 0;
}

/** The settings and the key that they name return together, unless that key has been retired or replaced since. */
async function restoreSettings(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  remote: Remote,
): Promise<void> {
  const [settings, leaf] = [await readSettings(old), await old.file(gpgKeyPath)];
  const { gpgKey, gpgSubkey } = await readSettings(edit);
  if (gpgKey !== undefined) return edit.configure({ ...settings, gpgKey, gpgSubkey });
  const isRetired =
    settings.gpgKey !== undefined &&
    (await areSignaturesReplaced(await signedIndices(old), old, remote));
  edit.configure(isRetired ? { ...settings, gpgKey: undefined, gpgSubkey: undefined } : settings);
  if (leaf !== undefined && !isRetired) await edit.put(gpgKeyPath, { leaf });
}

/** No client has accepted the unsigned suites of a revived repository, so they get their old fields, and a signature. */
async function restoreSuites(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  { suites, isRevived }: { readonly suites: ReadonlySet<string>; readonly isRevived: boolean },
): Promise<void> {
  const present = await readSuites(edit);
  const returning = new Map<string, Suite>(isRevived ? present : []);
  for (const [name, suite] of await readSuites(old)) {
    const { files = new Map(), dateS = suite.dateS } = present.get(name) ?? {};
    if (present.has(name) ? isRevived : suites.has(name))
      returning.set(name, { ...continuedSuite(name, suite), files, dateS });
  }
  if (returning.size > 0) edit.writeWith(aptFormat, (edits) => writeSuites(edits, edit, returning));
}

async function restoreLists(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  { isRevived }: { readonly isRevived: boolean },
): Promise<void> {
  const listsOf = async (files: RepositoryFiles): Promise<readonly string[]> =>
    furtherLists(String(await files.read("repodata/repomd.xml")));
  const lists = await listsOf(old);
  if (!isRevived && lists.join() === (await listsOf(edit.files)).join()) return;
  for (const [, path = ""] of lists.join().matchAll(/href="([^"]+)"/g)) {
    const leaf = await old.file(path);
    if (leaf !== undefined) await edit.put(path, { leaf });
  }
  edit.writeWith(rpmFormat, (edits) => writeRepodata(edits, edit, lists));
}
