// Runs one suite of test files with `node --test`, and reads its results.
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { availableParallelism, constants, setPriority } from "node:os";
import { basename, delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { expectedS } from "./durations.mjs";
import { temporaryDirectory } from "./temporary.mjs";
import { builtPathOf } from "./test-files.mjs";
import { balanced, isPure, isUnit } from "./test-plan.mjs";
import { programFor } from "./test-program.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const work = temporaryDirectory("smalti-test-");

/** Installs a Node binary from the registry, and returns its path. */
function nodeOf(version) {
  const into = join(work, `node-${version}`);
  const program = join(into, "node_modules", "node", "bin", "node");
  if (existsSync(program)) return program;
  const name = `node-${process.platform}-${process.arch}@${version}`;
  const quiet = ["--no-audit", "--no-fund", "--loglevel=error"];
  spawnSync("npm", ["install", "--prefix", into, ...quiet, `node@npm:${name}`], {
    stdio: "inherit",
  });
  if (!existsSync(program))
    throw new Error(`Node ${version} could not be installed; see npm's output above`);
  return program;
}

const filesPerProcess = (scope) => (scope === "quick" ? 50 : 16);

const endMarkOf = (path) => `${path}.ended`;

/**
 * Unit tests share processes, since loading the modules takes longer than most of them: a few for the
 * core, which is pure, and a few for the other files. Tests with real processes need one of their own. Node runs files
 * in the order of their names. The slowest start first, so that no processor is idle at the end while one of them runs.
 */
function writePrograms({ files, scope }, directory) {
  const secondsOf = ({ name }) => expectedS(name, scope);
  const totalS = (list) => list.reduce((sum, file) => sum + secondsOf(file), 0);
  const sharing = files.filter((file) => isUnit(file) && !file.traits.includes("own-process"));
  const impure = sharing.filter((file) => !isPure(file));
  return [
    ...balanced(sharing.filter(isPure), availableParallelism(), secondsOf),
    ...balanced(impure, Math.ceil(impure.length / filesPerProcess(scope)), secondsOf),
    ...files.filter((file) => !sharing.includes(file)).map((file) => [file]),
  ]
    .filter(({ length }) => length > 0)
    .sort((a, b) => totalS(b) - totalS(a))
    .map((list, i) => {
      const paths = list.map(({ name }) => join(root, builtPathOf(name)));
      const path = join(directory, `${String(i).padStart(3, "0")}-${basename(paths[0])}.mjs`);
      writeFileSync(path, programFor(paths, endMarkOf(path)));
      return path;
    });
}

/** Prints the output of `node --test`, and returns its exit status. Kills it if it hangs, or if this process exits. */
async function supervise(child, print, limitMs) {
  const stop = () => child.kill();
  process.prependListener("exit", stop);
  // --test-timeout ends a test but not its process.
  const watchdog = setTimeout(stop, limitMs * 1.1);
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding("utf8").on("data", (text) => {
      // Only a result is progress: a test that hangs may still print.
      if (/[✔✖﹣] .*\([\d.]+ms\)/s.test(text)) watchdog.refresh();
      print(text);
    });
  const [status] = await once(child, "close");
  clearTimeout(watchdog);
  process.off("exit", stop);
  return status;
}

/** Reads what the reporter wrote, and adds a failure for each process that has not run to its end. */
function resultOf(summary, programs) {
  const { files, failures, ...counts } = statSync(summary, { throwIfNoEntry: false })?.size
    ? JSON.parse(readFileSync(summary, "utf8"))
    : { totals: { pass: 0, fail: 0 }, skipped: [], files: {}, failures: [] };
  for (const path of programs.filter((one) => !existsSync(endMarkOf(one))))
    failures.push({
      name: basename(path),
      reason:
        "The process did not run to its end: it exited, a hook failed, or an await never settled. A glob character in TMPDIR keeps it from starting.",
    });
  const ran = Object.entries(files).filter(([file]) => !file.endsWith(".test.js.mjs"));
  return { ...counts, ran, failures };
}

function environmentOf({ scope, cachesCode, slices, sliceCount }, program, isLongRun) {
  return {
    // Slows rounds down. At full speed they keep all cores busy even under little load, and disturb other tests.
    ...(isLongRun ? {} : { SMALTI_CONSENSUS_MIN_ROUND_MS: "40" }),
    ...process.env,
    // Tests compare the output of the programs that they start.
    FORCE_COLOR: undefined,
    // Quick tests download nothing, and extra root certificates slow down the start of Node.
    ...(scope === "quick" ? { NODE_EXTRA_CA_CERTS: undefined } : {}),
    // Hundreds of processes load the same code.
    ...(cachesCode ? { NODE_COMPILE_CACHE: join(work, "compiled") } : {}),
    PATH: dirname(program) + delimiter + process.env.PATH,
    SMALTI_TESTS: scope,
    SMALTI_SLICES: slices && `${slices.join(",")}/${sliceCount}`,
  };
}

function argumentsOf({ concurrency }, { summary, limitMs }) {
  // One more than processors, since most tests also wait.
  const processes = concurrency ?? Math.min(8, availableParallelism() + 1);
  return [
    // Property tests draw the same cases in each run; see there.
    "--import=./dist/test/support/same-seeds.js",
    "--test",
    `--test-concurrency=${processes}`,
    `--test-timeout=${limitMs}`,
    "--test-reporter=spec",
    "--test-reporter-destination=stdout",
    "--test-reporter=./scripts/reporter.mjs",
    `--test-reporter-destination=${summary}`,
  ];
}

function timesLine(ran, startedMs) {
  const tookS = Math.round((performance.now() - startedMs) / 1000);
  const longest = ran.toSorted(([, a], [, b]) => b.ms - a.ms).slice(0, 10);
  const times = longest.map(([file, { ms }]) => `${basename(file)} ${(ms / 1000).toFixed(0)}`);
  return `${tookS} s. Longest files, in seconds: ${times.join(", ")}\n`;
}

/**
 * Runs a suite, and gives its output to `print`. Returns how many tests passed and failed, the failures, the reasons of
 * skipped tests, and the durations of the files that ran.
 *
 * A suite may set `node` (a version other than the installed one), its `concurrency`, and `limitFactor`,
 * which multiplies the time limit. One that `isBackground` has a low priority.
 */
export async function runSuite(suite, { print, isLongRun }) {
  print(`\n── ${suite.title}\n`);
  const program = suite.node === undefined ? process.execPath : nodeOf(suite.node);
  const { isBackground, limitFactor = isBackground ? 3 : 1 } = suite;
  // The time limit of a process, which may run several files. It is ample for a busy machine.
  const limitMs = limitFactor * (isLongRun ? 120 : 20) * 60_000;
  const directory = mkdtempSync(join(work, "suite-"));
  const summary = join(directory, "summary.json");
  const programs = writePrograms(suite, directory);
  const args = [...argumentsOf(suite, { summary, limitMs }), ...programs];
  const env = environmentOf(suite, program, isLongRun);
  const startedMs = performance.now();
  const child = spawn(program, args, { cwd: root, stdio: ["ignore", "pipe", "pipe"], env });
  if (isBackground) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  const status = await supervise(child, print, limitMs);
  if (child.killed) {
    const reason = `No test reported for ${limitMs / 1000} s. The output above shows which tests have finished.`;
    const failures = [{ name: "a suite that hangs", reason }];
    return { pass: 0, fail: 1, failures, skipped: [], ran: [] };
  }
  const { totals, skipped, ran, failures } = resultOf(summary, programs);
  print(timesLine(ran, startedMs));
  const fail = Math.max(totals.fail, status === 0 && failures.length === 0 ? 0 : 1);
  return { pass: totals.pass, fail, failures, skipped, ran };
}
