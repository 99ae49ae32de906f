// The gate for updates that do not write the indices of the repositories that they touch.

import { markerDirectory, possibleRepositories } from "../../shared/repository-layout/index.ts";
import type { Remote, StreamedPlan } from "../changes/index.ts";
import { batchesOf } from "../local/index.ts";
import type { PlannedChange } from "../publish/index.ts";
import { fetchDescents } from "../verify/index.ts";

/** Markers that are looked up together. */
const markersAtOnce = 4096;

/** Returns the directories of the repositories that a plan touches, also of new ones. */
async function findTouched(plan: StreamedPlan, remote: Remote): Promise<ReadonlySet<string>> {
  const [touched, possible] = [new Set<string>(), new Set<string>()];
  for await (const change of plan.changes())
    for (const { directory, path } of possibleRepositories(change.path))
      (path.startsWith(`${markerDirectory}/`) ? touched : possible).add(directory);
  return new Set([...touched, ...(await findMarked(possible, remote))]);
}

async function findMarked(
  possible: ReadonlySet<string>,
  { client, head, tree }: Remote,
): Promise<readonly string[]> {
  const state = await head;
  if (possible.size === 0 || !state?.trees || !(await client.rootOf(state, tree))) return [];
  const marked: string[] = [];
  const markerOf = (directory: string): string =>
    [tree, directory, markerDirectory].filter(Boolean).join("/");
  for (const batch of batchesOf(possible, markersAtOnce)) {
    const found = await fetchDescents(client, state.trees, batch.map(markerOf));
    for (const directory of batch)
      if (found.get(markerOf(directory))?.depth === markerOf(directory).split("/").length)
        marked.push(directory);
  }
  return marked;
}

/** Throws USAGE or VERSION_EXISTS if a plan would damage a repository, or end one or delist a package unless that is allowed. */
export async function refuseRepositoryDamage(
  plan: StreamedPlan,
  remote: Remote,
  allowed: Readonly<Record<"mayEnd" | "mayDelist", boolean>>,
): Promise<void> {
  for (const directory of await findTouched(plan, remote)) {
    const prefix = directory === "" ? "" : `${directory}/`;
    const changes = new Map<string, PlannedChange>();
    for await (const change of plan.changes())
      if (change.path.startsWith(prefix)) changes.set(change.path.slice(prefix.length), change);
    // Imported lazily: other updates do not need the formats of packages.
    const { checkPlan } = await import("./repository-check.ts");
    await checkPlan({ ...remote, head: await remote.head, directory }, changes, allowed);
  }
}
