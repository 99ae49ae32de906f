/**
 * Growth, in percent, that triggers a garbage collection, by the size of the old generation. V8 would choose up to 300
 * under a heavy load, and about 45 under a light one. A heap keeps its class until it falls to half of that size.
 */
const classes = [
  { fromMiB: 0, percent: 200 },
  { fromMiB: 64, percent: 40 },
  { fromMiB: 160, percent: 15 },
];
const measureEveryMs = 1000;
/** The newest version of V8 that is known to have the flag. */
const newestTestedV8 = 14;

/** Makes V8 collect a large heap early, and a small one late (`docs/decisions/51-heap-growth.md`). */
export function tuneHeapGrowth(): void {
  if (Number.parseInt(process.versions.v8, 10) > newestTestedV8) return;
  const { getHeapSpaceStatistics, setFlagsFromString } = process.getBuiltinModule("node:v8");
  let percent: number | undefined;
  setInterval(() => {
    // The young generation does not count: it keeps its size as long as a host has any work.
    const old = getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith("new_"));
    const bytes = old.reduce((sum, space) => sum + space.space_used_size, 0);
    const target = classes.findLast(
      (one) => bytes >= (one.fromMiB * 2 ** 20) / (one.percent === percent ? 2 : 1),
    )?.percent;
    if (target !== percent) setFlagsFromString(`--heap-growing-percent=${target}`);
    percent = target;
  }, measureEveryMs).unref();
}
