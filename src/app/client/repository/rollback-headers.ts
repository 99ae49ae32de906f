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
} from "../../shared/repository-layout/index.ts";
import { compareTrees } from "../publish/index.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import type { RepositoryFiles } from "./repository-files.ts";
import { readSettings } from "./settings.ts";

/** Restores markers and the records of removals. It deletes none, so no version can get other bytes. Call it before other changes. */
export async function restoreBookkeeping(
  edit: RepositoryEdit,
  old: RepositoryFiles,
): Promise<void> {
  for (const [name, leaf] of await findLost(markerDirectory, edit.files, old))
    if (`${markerDirectory}/${name}` !== gpgKeyPath)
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
  indices: readonly string[],
): Promise<void> {
  const suites = new Set(
    indices.filter((one) => aptFormat.indexPath.test(one)).map((one) => aptPlaceOf(one).suite),
  );
  const hasRpm = indices.some((one) => rpmFormat.indexPath.test(one));
  if (suites.size === 0 && !hasRpm) return;
  await restoreSettings(edit, old);
  for (const index of indices.filter((one) => formatOfIndex(one).merge === undefined)) {
    // An empty index must return too.
    if (!(await old.entry(index)) || (await edit.entry(index))) continue;
    await edit.markFormat(formatOfIndex(index));
    edit.touch(index);
  }
  if (suites.size > 0) await restoreSuites(edit, old, suites);
  if (hasRpm) await restoreLists(edit, old);
}

async function restoreSettings(edit: RepositoryEdit, old: RepositoryFiles): Promise<void> {
  for (const { name } of [aptFormat, rpmFormat])
    if (await edit.entry(`${markerDirectory}/${name}`)) return;
  const [settings, leaf] = [await readSettings(old), await old.file(gpgKeyPath)];
  if (Object.keys(settings).length > 0) edit.configure(settings);
  if (leaf !== undefined) await edit.put(gpgKeyPath, { leaf });
}

async function restoreSuites(
  edit: RepositoryEdit,
  old: RepositoryFiles,
  names: ReadonlySet<string>,
): Promise<void> {
  const present = await readSuites(edit);
  const returning = new Map<string, Suite>();
  for (const [name, suite] of await readSuites(old))
    if (names.has(name) && !present.has(name))
      returning.set(name, { ...continuedSuite(name, suite), files: new Map() });
  if (returning.size > 0) edit.writeWith(aptFormat, (edits) => writeSuites(edits, edit, returning));
}

async function restoreLists(edit: RepositoryEdit, old: RepositoryFiles): Promise<void> {
  const listsOf = async (files: RepositoryFiles): Promise<readonly string[]> =>
    furtherLists(String(await files.read("repodata/repomd.xml")));
  const lists = await listsOf(old);
  if (lists.join() === (await listsOf(edit.files)).join()) return;
  for (const [, path = ""] of lists.join().matchAll(/href="([^"]+)"/g)) {
    const leaf = await old.file(path);
    if (leaf !== undefined) await edit.put(path, { leaf });
  }
  edit.writeWith(rpmFormat, (edits) => writeRepodata(edits, edit, lists));
}
