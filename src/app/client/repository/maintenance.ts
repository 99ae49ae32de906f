// The edits that need no package file: promoting, removing, pruning and yanking.

import { CodedError } from "../../../core/base/index.ts";
import { isPrerelease } from "../../shared/import/index.ts";
import { aptPlaceOf, isAddedName, withYank } from "../../shared/packages/index.ts";
import { newestOf } from "../../shared/repository-layout/index.ts";
import type { Compare, Warn } from "../changes/index.ts";
import { Admission } from "./admission.ts";
import { compareGuardedEdit } from "./compare-edit.ts";
import type { Listing } from "./listings.ts";
import { aptPlace } from "./local-packages.ts";
import { hasVersion, type PackageSelection, selectListings } from "./package-selection.ts";

/** Groups the versions among which a client chooses. Each group has the newest first. */
function versionGroups(listings: readonly Listing[]): readonly (readonly Listing[])[] {
  const groups = Map.groupBy(
    listings,
    ({ index, facts }) => `${index} ${facts.name} ${facts.architecture}`,
  );
  return [...groups.values()].map((group) =>
    group.sort((a, b) => a.format.compareVersions(b.facts.version, a.facts.version)),
  );
}

/** What a promotion copies. */
export interface Promotion {
  readonly from: string;
  readonly to: string;
  /** `NAME` stands for its newest version, and `NAME=VERSION` for that one. Default: the newest of every name. */
  readonly packages?: readonly string[] | undefined;
  /** Default: the one that each package is in. */
  readonly component?: string | undefined;
}

/** Lists packages of one suite in another too. */
export function comparePromotion(
  directory: string,
  { from, to, packages = [], component }: Promotion,
): Compare {
  aptPlace({ suite: to, component });
  return compareGuardedEdit(directory, async (edit) => {
    const named = packages.filter(hasVersion);
    const others = packages.filter((one) => !named.includes(one));
    const select = (some: readonly string[]): Promise<readonly Listing[]> =>
      selectListings(edit.files, { suite: from, packages: some });
    const newest =
      named.length > 0 && others.length === 0 ? [] : versionGroups(await select(others));
    const chosen = [
      ...newest.flatMap((group) => group.slice(0, 1)),
      ...(named.length > 0 ? await select(named) : []),
    ];
    const candidates = chosen.map(({ index, path, text }) => {
      const place = aptPlaceOf(index);
      const target = `dists/${to}/${component ?? place.component}/${place.table}`;
      return { index: target, path, text, contents: [], isPlaced: true };
    });
    const admission = await Admission.open(edit, candidates);
    for (const one of candidates) await admission.admit(one);
    return undefined;
  });
}

/** Takes packages out of a repository, or out of one suite. A file goes with its last entry. */
export function comparePackageRemoval(directory: string, selection: PackageSelection): Compare {
  if ((selection.packages ?? []).length === 0)
    throw new CodedError("USAGE", "name at least one package");
  return compareGuardedEdit(directory, async (edit) => {
    for (const one of await selectListings(edit.files, selection)) edit.removals.withdraw(one);
    return undefined;
  });
}

/** The versions that clients install by default, or by a tag. */
function protectedVersions(group: readonly Listing[]): readonly (string | undefined)[] {
  const all = group.map(({ facts }) => facts);
  if (group[0]?.format.name === "python") {
    const usable = all.filter(({ marks }) => !marks.includes("yanked"));
    return [(usable.find(({ version }) => !isPrerelease(version)) ?? usable[0])?.version];
  }
  if (group[0]?.format.name !== "npm") return [];
  const tagged = all.filter(({ marks }) => marks.some((mark) => mark !== "deprecated"));
  const hasLatest = tagged.some(({ marks }) => marks.includes("latest"));
  const versions = tagged.map(({ version }) => version);
  return hasLatest ? versions : [...versions, newestOf(all.map(({ version }) => version))];
}

function outdatedIn(group: readonly Listing[], keep: number): readonly Listing[] {
  const kept = protectedVersions(group);
  let rank = 0;
  return group.filter(({ format, facts: { version } }, i) => {
    if (format.compareVersions(version, group[i - 1]?.facts.version ?? version) !== 0) rank++;
    return (
      rank >= keep &&
      !kept.some((one) => one !== undefined && format.compareVersions(one, version) === 0)
    );
  });
}

/** Keeps the newest `keep` versions of each package, in each suite and for each architecture. */
export function comparePruning(
  directory: string,
  { keep, ...selection }: PackageSelection & { readonly keep: number },
): Compare {
  if (!Number.isSafeInteger(keep) || keep < 1)
    throw new CodedError("USAGE", "--keep takes a number of versions, at least 1");
  if (selection.packages?.some(hasVersion))
    throw new CodedError(
      "USAGE",
      "pruning takes names without versions; to remove a version, use: smalti repo rm TREE NAME=VERSION",
    );
  return compareGuardedEdit(directory, async (edit, { warn }, { dryRun }) => {
    const listings = await selectListings(edit.files, selection);
    // Each stream of a module needs its own versions.
    const hasModules = String(await edit.read("repodata/repomd.xml")).includes(
      '<data type="modules"',
    );
    if (hasModules)
      warn(
        "note: RPMs are not pruned in a repository with modules; remove them by name and version",
      );
    const groups = versionGroups(
      listings.filter(({ format }) => !hasModules || format.name !== "rpm"),
    );
    for (const one of groups.flatMap((group) => outdatedIn(group, keep))) {
      edit.removals.withdraw(one);
      if (dryRun === true) announce(one, warn);
    }
    return undefined;
  });
}

/** The changed paths do not show a package whose file another suite keeps. */
function announce({ format, index, facts }: Listing, warn: Warn): void {
  if (format.name === "apt")
    warn(
      `would take ${facts.name} ${facts.version} (${facts.architecture}) out of ${aptPlaceOf(index).suite}`,
    );
}

/** Whether installers avoid a release, and why. */
export interface Yank {
  /** `NAME==VERSION`. */
  readonly release: string;
  readonly reason?: string | undefined;
  /** Ends an earlier yank. */
  readonly undo?: boolean | undefined;
}

/** Marks the files of a Python release as yanked (PEP 592). */
export function compareYank(directory: string, { release, reason, undo }: Yank): Compare {
  if (!hasVersion(release) || /\p{Cc}|^.{1001}/u.test(reason ?? ""))
    throw new CodedError(
      "USAGE",
      "a yank takes NAME==VERSION, and a reason of one line with at most 1000 characters",
    );
  return compareGuardedEdit(directory, async (edit) => {
    const all = await selectListings(edit.files, { packages: [release] });
    const files = all.filter(({ format }) => format.name === "python");
    if (files.length === 0)
      throw new CodedError(
        "USAGE",
        `${release} is no Python release; for npm, use: smalti add TREE --run 'npm deprecate …'`,
      );
    if (!(await isAddedName(files[0]?.index ?? "", edit)))
      throw new CodedError(
        "USAGE",
        `${release} was imported, and the next import would restore the registry's marks; to withdraw it for good, see: smalti takedown --help`,
      );
    for (const one of files)
      edit.enter({ ...one, text: withYank(one.text, undo === true ? undefined : reason || true) });
    return undefined;
  });
}
