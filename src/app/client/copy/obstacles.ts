import { join } from "node:path";
import { type LocalDirectory, lstatIfPresent } from "../directory/index.ts";
import { directoriesAbove, LocalPaths } from "../local/index.ts";
import type { CopyPlan } from "./copy-plan.ts";
import { itemOf } from "./listing.ts";

/**
 * Returns the extraneous files, sorted, that must go before a download: those that are taken down, or in the way of
 * the tree. The others stay until no index names them.
 */
export function findObstacles(plan: CopyPlan, directory: string): ReadonlySet<string> {
  const obstacles = new Set<string>();
  if (plan.extraneous.length === 0) return obstacles;
  const blocked = new Set(conflicts(plan, directory));
  for (const { path } of plan.withheld) blocked.add(path);
  for (const path of plan.extraneous)
    if (
      [...directoriesAbove(path), path].some((one) => blocked.has(one)) ||
      hasAlias(directory, path)
    )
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

/** Where case or Unicode form is ignored, deleting a file later could delete one of the tree. */
function hasAlias(directory: string, path: string): boolean {
  const spellings = [
    path.toUpperCase(),
    path.toLowerCase(),
    path.normalize("NFC"),
    path.normalize("NFD"),
  ];
  const twins = spellings.flatMap((other) =>
    other === path ? [] : (statusOf(join(directory, other)) ?? []),
  );
  return twins.some((twin) => twin === statusOf(join(directory, path)));
}

/** Some file systems give each spelling of a name its own inode number. */
function statusOf(path: string): string | undefined {
  try {
    const stat = lstatIfPresent(path);
    return stat && `${stat.size} ${stat.mtimeMs}`;
  } catch {
    // The other spelling may be too long, or lead through a file.
    return undefined;
  }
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
