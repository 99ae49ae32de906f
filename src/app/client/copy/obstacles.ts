import { foldName } from "../../../core/mirror/index.ts";
import type { LocalDirectory, OwnedDestination } from "../directory/index.ts";
import { directoriesAbove, LocalPaths } from "../local/index.ts";
import type { CopyPlan } from "./copy-plan.ts";
import { itemOf } from "./listing.ts";

/**
 * Returns the extraneous files, sorted, that must go before a download: those that are taken down, or in the way of
 * the tree. The others stay until no index names them.
 */
export function findObstacles(
  plan: CopyPlan,
  { directory, abilities }: Pick<OwnedDestination, "directory" | "abilities">,
): ReadonlySet<string> {
  const obstacles = new Set<string>();
  if (plan.extraneous.length === 0) return obstacles;
  const blocked = new Set(conflicts(plan, directory.root));
  // Deleting such a file later would delete one of the tree.
  const isAlias = abilities.has("names") ? () => false : respelled(plan);
  for (const { path } of plan.withheld) blocked.add(path);
  for (const path of plan.extraneous)
    if ([...directoriesAbove(path), path].some((one) => blocked.has(one) || isAlias(one)))
      obstacles.add(path);
  return obstacles;
}

/** Yields the paths that are directories either in the tree or in the copy, and exist in both. */
function* conflicts(plan: CopyPlan, directory: string): Generator<string> {
  for (const step of plan.steps) {
    if (!("part" in step)) continue;
    const [prefix, , , rows] = step.part;
    const local = new LocalPaths(directory);
    yield* directoriesAbove(`${prefix}-`).filter(
      (path) => local.stat(path)?.isDirectory() === false,
    );
    yield* rows
      .map((row) => itemOf(row))
      .filter(({ entry, stamp }) => entry.kind !== "directory" && stamp === undefined)
      .map(({ name }) => prefix + name)
      .filter((path) => local.stat(path)?.isDirectory());
  }
}

/** Returns a test for the paths that are another spelling of one that the plan writes, or of a directory above it. */
function respelled(plan: CopyPlan): (path: string) => boolean {
  // Bound: the entries of the directories that change.
  const spellings = new Map<string, string>();
  for (const step of plan.steps)
    for (const [prefix, , , rows] of "part" in step ? [step.part] : [])
      for (const path of [
        ...directoriesAbove(`${prefix}-`),
        ...rows.map((row) => prefix + itemOf(row).name),
      ])
        spellings.set(foldName(path), path);
  return (path) => (spellings.get(foldName(path)) ?? path) !== path;
}

/** Yields the local files that a plan may overwrite. */
export function* replacedFiles(plan: CopyPlan, directory: LocalDirectory): Generator<string> {
  for (const step of plan.steps) {
    if (!("part" in step)) continue;
    const [prefix, , , rows] = step.part;
    for (const { name, entry, stamp } of rows.map((row) => itemOf(row)))
      if (entry.kind !== "directory" && stamp === undefined && directory.stat(prefix + name))
        yield prefix + name;
  }
}
