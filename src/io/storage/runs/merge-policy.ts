import type { Run, Space } from "./run-format.ts";

/** Runs are grouped in tiers by size. Tier 0 ends at `smallBytes`, and each further tier is `fanIn` times as large. */
export interface Tiers {
  readonly smallBytes: number;
  /** Number of runs of one tier that are merged. */
  readonly fanIn: number;
}

/** All runs of a space are merged once this fraction of their entries are tombstones. */
const tombstoneFractionMax = 0.25;
/** A new run absorbs smaller runs of up to this many times its own size. */
const absorbedFactorMax = 4;

function tierOf(bytes: number, { smallBytes, fanIn }: Tiers): number {
  let tier = 0;
  for (let limit = smallBytes; bytes >= limit; limit *= fanIn) tier++;
  return tier;
}

function isMerging({ merges }: Space, { root }: Run): boolean {
  return merges.some(({ inputs }) => inputs.includes(root));
}

/**
 * Returns the newest runs that a new run of `bytes` absorbs while it is written: those of tier 0 or of a lower tier.
 * Only adjacent runs can be merged, so they would otherwise stay behind it.
 */
export function runsToAbsorb(space: Space, bytes: number, tiers: Tiers): readonly Run[] {
  const tier = Math.max(1, tierOf(bytes, tiers));
  let remaining = absorbedFactorMax * bytes + tiers.smallBytes;
  const lastKept = space.runs.findLastIndex((run) => {
    remaining -= run.bytes;
    return remaining < 0 || tierOf(run.bytes, tiers) >= tier || isMerging(space, run);
  });
  return space.runs.slice(lastKept + 1);
}

/** Returns adjacent runs whose merge should begin; `undefined` if there are none. */
export function runsToMerge(space: Space, tiers: Tiers): readonly Run[] | undefined {
  const sum = (field: "entries" | "tombstones"): number =>
    space.runs.reduce((total, run) => total + run[field], 0);
  if (space.merges.length === 0 && sum("tombstones") > tombstoneFractionMax * sum("entries"))
    return space.runs;
  for (const tier of new Set(space.runs.map(({ bytes }) => tierOf(bytes, tiers)))) {
    const group = fullGroup(space, tier, tiers);
    if (group !== undefined) return group;
  }
  return undefined;
}

/** Returns a longest sequence of idle runs of at most this tier, of which `fanIn` are of this tier. */
function fullGroup(space: Space, tier: number, tiers: Tiers): readonly Run[] | undefined {
  const groups: Run[][] = [[]];
  for (const run of space.runs)
    if (tierOf(run.bytes, tiers) > tier || isMerging(space, run)) groups.push([]);
    else groups.at(-1)?.push(run);
  return groups.find(
    (group) => group.filter(({ bytes }) => tierOf(bytes, tiers) === tier).length >= tiers.fanIn,
  );
}
