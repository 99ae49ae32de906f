// Decides which tests a run includes, and divides a long run into parts. It reads no file and starts no process.
//
// A file is `{ name, tier, traits, isRepeated }`, where `name` is its place in `test`, such as `core/mirror/dkg`.
// A suite is `{ title, files }` with the options of `scripts/test-suite.mjs`. A plan is `{ checks, suites }`.

const tiers = ["quick", "ci", "long"];
/**
 * `exclusive`: it kills hosts, fills or damages their disks, or depends on timing, and so does not run among many others.
 * `own-process`: it is a unit test that cannot share its process.
 */
const knownTraits = ["exclusive", "own-process"];

/** The oldest version that `engines` promises. */
const oldestNode = "26.0.0";

/** Installs all missing tools. One early installation takes far less time than one for each test. */
const tools = "clients/tools";
/** Takes hours in a long run, so parts share its cases (`shareOf` in `test/support/scope.ts`). */
const failureLoop = "walk/failure-loop";
const sliceCount = 16;

/** Reads the first line of a test file, such as `// Tier: ci, exclusive`. Throws if it is not valid. */
export function parseTierLine(name, line) {
  const [tier, ...traits] = /^\/\/ Tier: (.+)$/.exec(line)?.[1].split(", ") ?? [];
  if (tiers.includes(tier) && traits.every((trait) => knownTraits.includes(trait)))
    return { tier, traits };
  throw new Error(
    `test/${name}.test.ts does not state its tier. Its first line must be "// Tier: quick", "// Tier: ci" or "// Tier: long", optionally followed by ", exclusive" or ", own-process". See CONTRIBUTING.md.`,
  );
}

/** Returns a predicate: whether a file is in one of these folders of `test`. */
function isIn(...folders) {
  return ({ name }) => folders.includes(name.split("/")[0]);
}

export const isUnit = isIn("core", "repo", "io", "app", "cli", "page");
/** Whether a unit test uses neither the clock nor the network. */
export const isPure = isIn("core", "repo");
/** Whether a test only computes, and so does not depend on timing. */
const isComputed = (file) => isPure(file) || isIn("sim", "walk")(file);
const isPackaged = (file) => isIn("package")(file) || file.name === tools;
const isExclusive = ({ traits }) => traits.includes("exclusive");

/** Gives each file to the first suite that `takes` it. */
function distribute(files, suites) {
  return suites.map((suite) => {
    const { takes: _, ...options } = suite;
    const isOwn = (file) => suites.find(({ takes }) => takes(file)) === suite;
    return { ...options, files: files.filter(isOwn) };
  });
}

const units = { title: "unit tests, properties, figures", takes: isUnit };
/** It gets the processors while the other suites wait. */
const computed = {
  title: "the core, simulated worlds and random walks",
  takes: isComputed,
  isBackground: true,
};
const packaged = { title: "the package, installed", takes: isPackaged };
const real = {
  title: "real processes, sockets and disks; real, unmodified clients",
  takes: (file) => !isExclusive(file),
  cachesCode: true,
};
const exclusive = {
  title: "real processes that die, lose and lag",
  takes: isExclusive,
  isSideBySide: true,
  concurrency: 2,
  cachesCode: true,
};

function quickSuites(files, processors) {
  const included = files.filter(({ tier }) => tier === "quick");
  return distribute(included, [
    { ...computed, concurrency: 2 * processors },
    {
      title: `${units.title}, one story over real processes, and real, unmodified clients`,
      takes: () => true,
      // Many of these mostly wait, so all their processes start at once.
      concurrency: 4 * processors,
      cachesCode: true,
    },
  ]);
}

/** The tests in `test/repo` check the code and the manual, as a linter does. */
function checkSuites(files) {
  const isIncluded = (file) => file.tier === "quick" || (file.tier === "ci" && isIn("repo")(file));
  return distribute(files.filter(isIncluded), [units]);
}

function ciSuites(files, processors) {
  const isIncluded = ({ tier, isRepeated }) => tier === "ci" || (tier === "quick" && isRepeated);
  return distribute(files.filter(isIncluded), [
    { ...computed, concurrency: processors },
    { ...units, cachesCode: true },
    packaged,
    real,
    exclusive,
  ]);
}

function longSuites(files) {
  const isLoop = ({ name }) => name === failureLoop;
  const isLater = (file) => isIn("story")(file) || isPackaged(file) || isLoop(file);
  const earlier = distribute(
    files.filter((file) => !isLater(file)),
    [units, { title: "simulated worlds", takes: isIn("sim") }, real, exclusive],
  );
  const repeat = {
    title: `unit tests on Node ${oldestNode}`,
    files: files.filter((file) => isUnit(file) && file.tier !== "long"),
    node: oldestNode,
    scope: "quick",
    cachesCode: true,
  };
  const later = distribute(files.filter(isLater), [
    { title: "one story over real processes", takes: isIn("story") },
    packaged,
    {
      title: "every failure of a file operation",
      takes: isLoop,
      concurrency: 1,
      limitFactor: 3,
      slices: Array.from({ length: sliceCount }, (_, i) => i),
      sliceCount,
    },
  ]);
  return [...earlier, repeat, ...later];
}

/** Run → the tier of its tests, its groups of static checks, and a function that returns its suites. */
export const runs = {
  quick: { scope: "quick", checks: [], suitesOf: quickSuites },
  check: { scope: "quick", checks: ["source"], suitesOf: checkSuites },
  ci: { scope: "ci", checks: ["source", "package"], suitesOf: ciSuites },
  long: { scope: "long", checks: ["source", "package"], suitesOf: longSuites },
};

const hasFiles = ({ files }) => files.length > 0;

/**
 * Returns the plan of a run. Its suites run in order, with two exceptions. One that `isBackground` runs beside all
 * others. Neighbours that are `isSideBySide` run together, since each has periods in which it only waits.
 */
export function planOf(run, files, processors) {
  const { scope, checks, suitesOf } = runs[run];
  const suites = suitesOf(files, processors).map((suite) => ({ scope, ...suite }));
  return { checks, suites: suites.filter(hasFiles) };
}

/** Distributes items over `count` lists whose sums of `secondsOf` are about equal. */
export function balanced(items, count, secondsOf) {
  const lists = Array.from({ length: count }, () => ({ items: [], seconds: 0 }));
  for (const item of items.toSorted((a, b) => secondsOf(b) - secondsOf(a))) {
    const shortest = lists.reduce((best, list) => (list.seconds < best.seconds ? list : best));
    shortest.items.push(item);
    shortest.seconds += secondsOf(item);
  }
  return lists.map((list) => list.items);
}

/** Reads `I/N`. Throws unless 1 ≤ I ≤ N. */
export function parsePart(text) {
  const [, index, count] = (/^([1-9]\d{0,2})\/([1-9]\d{0,2})$/.exec(text) ?? []).map(Number);
  if (index <= count) return { index, count };
  throw new Error(`--part takes I/N with 1 ≤ I ≤ N ≤ 999, such as 2/8, not "${text}"`);
}

/** Estimated duration of a group of static checks. */
const checksS = 60;
/** Parts may run on different machines, so their contents must not depend on the number of processors. */
const assumedConcurrency = 3;

/** Lists what a part can get: a group of checks, a file of a suite, or a slice of such a file. */
function jobsOf({ checks, suites }, expectedS) {
  const tests = suites.flatMap((suite) => {
    const { scope, slices = [undefined], concurrency = assumedConcurrency } = suite;
    return suite.files.flatMap((file) => {
      const seconds = expectedS(file.name, scope) / concurrency / slices.length;
      return slices.map((slice) => ({ suite, file, slice, seconds }));
    });
  });
  return [...checks.map((check) => ({ check, seconds: checksS })), ...tests];
}

/** Returns what some jobs run of a suite. */
function restrict(suite, jobs) {
  const own = jobs.filter((job) => job.suite === suite);
  return {
    ...suite,
    files: suite.files.filter((file) => own.some((job) => job.file === file)),
    slices: suite.slices?.filter((slice) => own.some((job) => job.slice === slice)),
  };
}

/**
 * Divides the plan of a long run into `count` disjoint plans of about equal duration, and returns number `index`,
 * counted from 1. `expectedS(name, scope)` gives the duration of a file.
 */
export function partOf(plan, { index, count }, expectedS) {
  const jobs = balanced(jobsOf(plan, expectedS), count, ({ seconds }) => seconds)[index - 1];
  return {
    checks: plan.checks.filter((check) => jobs.some((job) => job.check === check)),
    suites: plan.suites.map((suite) => restrict(suite, jobs)).filter(hasFiles),
  };
}
