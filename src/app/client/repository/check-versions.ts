// Compares the entries of some indices before and after a planned update.

import { hasCode } from "../../../core/base/index.ts";
import {
  aptPlaceOf,
  type PackageFormat,
  Permanence,
  type RepositoryView,
  versionExistsError,
} from "../../shared/packages/index.ts";
import { versionKey } from "./admission.ts";
import { type Listing, readListings } from "./listings.ts";
import type { PlannedRepository } from "./planned-repository.ts";
import { suiteScope } from "./removals.ts";

/** An index that another tool has written lists nothing that must stay. */
async function earlierListings(
  before: RepositoryView,
  format: PackageFormat,
  indices: readonly string[],
): Promise<readonly Listing[]> {
  const suites = new Set(indices.map((index) => aptPlaceOf(index).suite));
  const listings: (readonly Listing[])[] = [];
  try {
    const own =
      format.name === "apt"
        ? (await format.allIndices(before)).filter((one) => suites.has(aptPlaceOf(one).suite))
        : indices;
    for (const index of own) listings.push(await readListings(before, { format, index }));
  } catch (error) {
    if (!hasCode(error, "FOREIGN_INDEX")) throw error;
  }
  return listings.flat();
}

const keepsMarks = (old: Listing | undefined, { facts }: Listing): boolean =>
  (!old?.facts.isAdded || facts.isAdded) &&
  ["yanked", "deprecated"].every(
    (mark) => !old?.facts.marks.includes(mark) || facts.marks.includes(mark),
  );

/** Returns the entries that the indices lose, or that lose a yank, a deprecation or their protection from imports. Throws VERSION_EXISTS if a version, also a removed one, gets other bytes. */
export async function compareVersions(
  planned: PlannedRepository,
  { format, indices }: { readonly format: PackageFormat; readonly indices: readonly string[] },
  listings: readonly Listing[],
): Promise<readonly Listing[]> {
  const earlier = await earlierListings(planned.before, format, indices);
  const known = new Map(earlier.map((one) => [versionKey(one.index, one.facts), one]));
  const permanence = new Permanence(planned.before);
  const lost = new Map(known);
  for (const one of listings) {
    const old = known.get(versionKey(one.index, one.facts));
    if (keepsMarks(old, one)) lost.delete(versionKey(one.index, one.facts));
    if (old === undefined) await refuseRecorded(one, planned, permanence);
    else if (old.facts.files[0]?.digest !== one.facts.files[0]?.digest)
      throw versionExistsError(old.path, "exists");
  }
  return [...lost.values()];
}

async function refuseRecorded(
  { format, index, path, facts }: Listing,
  planned: PlannedRepository,
  permanence: Permanence,
): Promise<void> {
  const leaf = await planned.entry(path);
  if (leaf?.kind !== "file") return;
  if (format.name !== "apt") return permanence.refuseOtherBytes(facts.defaultPath, leaf.digest);
  const { suite } = aptPlaceOf(index);
  const recorded = await permanence.findRecord(suiteScope(suite), facts.defaultPath, leaf.digest);
  if (recorded !== undefined) throw versionExistsError(recorded, `once was in ${suite}`);
}
