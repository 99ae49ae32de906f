/**
 * Which run includes a test: `quick` for `npm test`; `ci` for `npm run test:all`; `long` for `npm run test:long`, which
 * includes the other two. CI runs the first two. The first line of each test file states its tier.
 */
export type Tier = "quick" | "ci" | "long";

function tierOfRun(): Tier | undefined {
  const given = process.env["SMALTI_TESTS"];
  if (given === undefined || given === "quick" || given === "ci" || given === "long") return given;
  throw new Error(`SMALTI_TESTS takes quick, ci or long, not "${given}"`);
}

/** It is `undefined` if a file runs by itself. Then all its tests run, with the cases of CI. */
const run = tierOfRun();
/** A planted bug must be detected by a test that CI runs. */
const skipsLong = process.env["SMALTI_TESTS_SKIP"] === "long";
const scope = run ?? "ci";

export const isQuick = scope === "quick";
export const isLong = scope === "long";

/**
 * Returns the options of a test that belongs to one tier. Without them, a test runs whenever its file does. So in a quick
 * file, `tier("quick")` marks a test that `npm run test:all` need not repeat.
 */
export function tier(name: Tier): { readonly skip?: string } {
  const isIncluded =
    run === undefined ? name !== "long" || !skipsLong : run === "long" || run === name;
  return isIncluded ? {} : { skip: `tier ${name}` };
}

/** The tier of a test that is repeated for several sizes of committee. Its cost grows with their square. */
export const tierFor = (writers: number): ReturnType<typeof tier> =>
  tier(writers > 4 ? "long" : "ci");

/** Returns the cases that this part of a long run takes. `SMALTI_SLICES=0,3/16` selects two slices of 16. */
export function shareOf<T>(cases: readonly T[]): readonly T[] {
  const [slices = "0", count = "1"] = process.env["SMALTI_SLICES"]?.split("/") ?? [];
  const own = slices.split(",").map(Number);
  return cases.filter((_, i) => own.includes(i % Number(count)));
}

/** Options of a test that looks at Linux itself. */
export const onLinux = process.platform === "linux" ? {} : { skip: "Linux only" };

/** Whether tests run only to show which code they reach (`test/repo/marks.test.ts`). A few cases are enough then. */
export const isForCoverage = process.env["NODE_V8_COVERAGE"] !== undefined;

/** How many cases a test draws in each tier. */
export function draws(quick: number, ci: number, long: number): number {
  return { quick, ci, long }[isForCoverage ? "quick" : scope];
}
