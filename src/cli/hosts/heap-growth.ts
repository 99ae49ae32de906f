/**
 * A heap counts as large once its old generation reaches `bytes`, until it falls to half of that. It is measured every
 * `everyMs`.
 */
const large = { bytes: 64 * 1024 * 1024, everyMs: 1000 };
/**
 * Growth, in percent, that triggers a garbage collection. V8 would choose up to 300 under a heavy load, and about
 * 45 under a light one.
 */
const growthPercent = { large: 40, small: 200 };
/** The newest version of V8 that is known to have the flag. */
const newestTestedV8 = 14;

/** Makes V8 collect a large heap early, and a small one late (`docs/decisions/51-cold-code.md`). */
export function tuneHeapGrowth(): void {
  if (Number.parseInt(process.versions.v8, 10) > newestTestedV8) return;
  const { getHeapSpaceStatistics, setFlagsFromString } = process.getBuiltinModule("node:v8");
  let percent = 0;
  setInterval(() => {
    // The young generation does not count: it keeps its size as long as a host has any work.
    const old = getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith("new_"));
    const bytes = old.reduce((sum, space) => sum + space.space_used_size, 0);
    const isLarge = bytes >= large.bytes / (percent === growthPercent.large ? 2 : 1);
    const target = growthPercent[isLarge ? "large" : "small"];
    if (target !== percent) setFlagsFromString(`--heap-growing-percent=${target}`);
    percent = target;
  }, large.everyMs).unref();
}
