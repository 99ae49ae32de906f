/**
 * How much tests do: `quick` for `npm test`; `all` for `npm run test:all`, which CI runs too;
 * `long` for `npm run test:long`, which leaves out nothing.
 */
type Scope = "quick" | "all" | "long";

const given = process.env["SMALTI_TESTS"];
const scope: Scope = given === "quick" || given === "long" ? given : "all";

export const isQuick = scope === "quick";
export const isLong = scope === "long";

/** Options of a test that `npm run test:all` need not repeat after `npm test`. */
export const unlessAll = given === "all" ? { skip: "npm test" } : {};
/** Options of a test that `npm test` leaves out. */
export const whenAll = isQuick ? { skip: "npm run test:all" } : {};
/** Options of one of several similar tests, of which `npm test` runs only those that are `isSample`. */
export const sampled = (isSample: boolean): { readonly skip?: string } => (isSample ? {} : whenAll);
/** Whether a test file runs by itself, as for a planted bug, or in a long run. Costly cases are drawn only then. */
export const isThorough = given === undefined || isLong;
/** Options of a test that runs only if {@link isThorough}. */
export const whenThorough = isThorough ? {} : { skip: "npm run test:long" };
/** Options of a test that only a long run includes. */
export const whenLong = isLong ? {} : { skip: "npm run test:long" };

/** Every nth of some costly cases, or all of them if {@link isThorough}. */
export function sampleOf<T>(cases: readonly T[], nth: number): readonly T[] {
  return cases.filter((_, i) => isThorough || i % nth === 0);
}

/** Options of a test that looks at Linux itself. */
export const onLinux = process.platform === "linux" ? {} : { skip: "Linux only" };

/** Whether tests run only to show which code they reach (`test/repo/marks.test.ts`). A few cases are enough then. */
export const isForCoverage = process.env["NODE_V8_COVERAGE"] !== undefined;

/** How many cases a test draws in a quick, an ordinary and a long run. */
export function draws(quick: number, all: number, long: number): number {
  return { quick, all, long }[isForCoverage ? "quick" : scope];
}

/** Flags with which `scripts/test.mjs` makes short processes cheaper, for those that a test starts. */
export const thrifty: readonly string[] = process.execArgv.filter((flag) =>
  flag.startsWith("--interrupt-budget="),
);
