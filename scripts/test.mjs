// Runs tests, and prints a one-line summary: `quick` (npm test), `ci` (the rest of CI), `long` (everything, with all
// cases), or `check` (types, lint, edges and the quick unit tests).
// node scripts/test.mjs RUN [--part I/N] [--list]
// --part runs one of N parts of a long run. --list prints what would run.
import { execFile } from "node:child_process";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs, promisify } from "node:util";
import { expectedS, nameOf, saveDurations } from "./durations.mjs";
import { testFiles } from "./test-files.mjs";
import { parsePart, partOf, planOf, runs } from "./test-plan.mjs";
import { runSuite } from "./test-suite.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const bin = (name) => join(root, "node_modules", ".bin", name);

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { part: { type: "string" }, list: { type: "boolean", default: false } },
});
const [what = "quick"] = positionals;
if (!Object.hasOwn(runs, what) || positionals.length > 1)
  throw new Error("scripts/test.mjs takes one of quick, check, ci and long");
if (values.part !== undefined && what !== "long")
  throw new Error("only npm run test:long takes --part");

const totals = { pass: 0, fail: 0 };
/** The tools for lack of which tests were skipped. */
const missing = new Set();
/** The failures, for the summary: the output of a long run may be truncated. */
const failures = [];
/** File → its duration and those of its tests, in the scope of this run. */
const durations = {};

/** The static checks, in groups whose commands run in parallel. */
const checks = {
  source: [
    { title: "lint and format (biome)", command: bin("biome"), args: ["check", "."] },
    {
      title: "the table of edges (dependency-cruiser)",
      command: bin("depcruise"),
      args: ["--config", ".dependency-cruiser.mjs", "src", "sim", "testing", "test", "bench"],
    },
    { title: "no dead exports, no undeclared packages (knip)", command: bin("knip"), args: [] },
    {
      title: "no code that only tests use (knip)",
      command: bin("knip"),
      args: ["--production", "--include", "files,exports"],
    },
    { title: "the size of smalti/client (size-limit)", command: bin("size-limit"), args: [] },
  ],
  // Packing rebuilds, so no test may run meanwhile.
  package: [
    {
      title: "the package as others see it (publint, are-the-types-wrong)",
      command: "npm",
      args: ["run", "--silent", "package"],
    },
    {
      title: "every export of the library is documented (typedoc)",
      command: bin("typedoc"),
      args: ["--emit", "none"],
    },
  ],
};

/** Runs commands in parallel, and prints the output of each in order. */
async function runChecks(all) {
  const run = promisify(execFile);
  const ran = all.map(({ command, args }) =>
    run(command, args, { cwd: root, maxBuffer: 1 << 26 }).then(
      ({ stdout, stderr }) => ({ isGood: true, output: stdout + stderr }),
      ({ stdout = "", stderr = "", message }) => ({
        isGood: false,
        output: `${stdout}${stderr}\n${message}\n`,
      }),
    ),
  );
  for (const [i, { title }] of all.entries()) {
    const { isGood, output } = await ran[i];
    console.log(`\n── ${title}\n${output.trim()}`);
    if (isGood) totals.pass++;
    else {
      totals.fail++;
      failures.push({ name: title, reason: output.trim().slice(-1500) });
    }
  }
}

/** Runs a suite, and adds its results to those of the run. */
async function record(suite, print) {
  const result = await runSuite(suite, { print, isLongRun: what === "long" });
  totals.pass += result.pass;
  totals.fail += result.fail;
  failures.push(...result.failures);
  for (const reason of result.skipped)
    for (const tool of /^needs (.+)/.exec(reason)?.[1].split(", ") ?? []) missing.add(tool);
  if (suite.scope !== runs[what].scope) return;
  // The table has the durations of whole files.
  const scale = suite.slices === undefined ? 1 : suite.sliceCount / suite.slices.length;
  for (const [file, took] of result.ran) durations[nameOf(file)] = { ...took, ms: scale * took.ms };
}

/** Starts a suite. Returns a function that waits for its end, and prints its output. */
function meanwhile(suite) {
  const output = [];
  const ran = record(suite, (text) => void output.push(text));
  return () => ran.then(() => process.stdout.write(output.join("")));
}

/** Many tests depend on timing, so suites run one after the other, except as `planOf` describes. */
async function runSuites(suites) {
  const isBackground = (suite) => suite.isBackground;
  const background = suites.filter(isBackground).map(meanwhile);
  const groups = [];
  for (const suite of suites.filter((candidate) => !isBackground(candidate)))
    if (suite.isSideBySide && groups.at(-1)?.[0].isSideBySide) groups.at(-1).push(suite);
    else groups.push([suite]);
  for (const [first, ...others] of groups) {
    const ends = others.map(meanwhile);
    await record(first, (text) => void process.stdout.write(text));
    for (const end of ends) await end();
  }
  for (const end of background) await end();
}

function printPlan(plan) {
  for (const group of plan.checks)
    for (const { title } of checks[group]) console.log(`── ${title}`);
  for (const { title, files, slices, sliceCount } of plan.suites) {
    console.log(`── ${title}${slices ? ` (slices ${slices.join(", ")} of ${sliceCount})` : ""}`);
    for (const { name } of files) console.log(name);
  }
}

function printSummary() {
  if (what === "quick")
    console.log(
      "\nProperties drew 30 of 100 cases. npm run check adds types and lint. npm run test:all runs the rest of CI, as root on Debian.",
    );
  if (what === "quick" && missing.size > 0)
    console.log(`Not tested, since it is not installed: ${[...missing].sort().join(", ")}.`);
  for (const { file, name, reason } of failures)
    console.log(`\nFailed: ${file === undefined ? "" : `${file}: `}${name}\n${reason}`);
  const part = values.part === undefined ? "" : ` in part ${values.part}`;
  console.log(`\n${totals.pass} passed, ${totals.fail} failed${part}`);
}

const whole = planOf(what, testFiles(), availableParallelism());
const plan = values.part === undefined ? whole : partOf(whole, parsePart(values.part), expectedS);
if (values.list) printPlan(plan);
else {
  for (const group of plan.checks) await runChecks(checks[group]);
  await runSuites(plan.suites);
  saveDurations(what, durations, { isPart: values.part !== undefined });
  printSummary();
}
// A pipe takes the output asynchronously, and exit would drop the rest.
process.stdout.write("", () => process.exit(totals.fail === 0 ? 0 : 1));
