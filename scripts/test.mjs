// Runs tests, and prints a one-line summary: `quick` (npm test), `all` (the rest of CI), `long` (everything, with all
// cases), or `check` (types, lint, edges and most unit tests).
import { execFile, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { availableParallelism, constants, setPriority } from "node:os";
import { basename, delimiter, dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expectedS, nameOf, saveDurations } from "./durations.mjs";
import { temporaryDirectory } from "./temporary.mjs";
import { programFor } from "./test-program.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const bin = (name) => join(root, "node_modules", ".bin", name);
const work = temporaryDirectory("smalti-test-");
const what = process.argv[2] ?? "quick";
if (!["quick", "check", "all", "long"].includes(what) || process.argv.length > 3)
  throw new Error("scripts/test.mjs takes one argument: quick, check, all or long");
const isQuick = what === "quick" || what === "check";
/** Time limit of a test process, which may run several files. It is ample for a busy machine. */
const fileLimitMs = (what === "long" ? 120 : 20) * 60_000;
const totals = { pass: 0, fail: 0 };
const missing = new Set();
const started = new Set();
/** The failures, for the summary: the output of a long run may be truncated. */
const failures = [];
/** File → its duration and those of its tests, in the scope of this run. */
const durations = {};

/** Runs commands in parallel, and prints the output of each in order. */
async function steps(...all) {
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

/** Lists the built test files whose source exists: an older build may have left others in dist. */
function testFiles(directory) {
  const found = [];
  for (const name of readdirSync(join(root, directory)).sort()) {
    const path = join(directory, name);
    if (statSync(join(root, path)).isDirectory()) found.push(...testFiles(path));
    else if (name.endsWith(".test.ts")) found.push(join("dist", path.replace(/\.ts$/, ".js")));
  }
  return found;
}

const env = {
  // Slows rounds down. At full speed they keep all cores busy even under little load, and disturb other tests.
  ...(what === "long" ? {} : { SMALTI_CONSENSUS_MIN_ROUND_MS: "40" }),
  ...process.env,
  // Tests compare the output of the programs that they start.
  FORCE_COLOR: undefined,
  SMALTI_TESTS: isQuick ? "quick" : what,
};
/** Quick tests download nothing, and extra root certificates triple the time that Node 20 takes to start. */
const offline = { NODE_EXTRA_CA_CERTS: undefined };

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

const totalS = (files, scope) => files.reduce((sum, file) => sum + expectedS(file, scope), 0);

/** Distributes files over `count` lists that take about equally long. */
function balanced(files, count, scope) {
  const lists = Array.from({ length: count }, () => []);
  for (const file of files.toSorted((a, b) => expectedS(b, scope) - expectedS(a, scope)))
    lists.toSorted((a, b) => totalS(a, scope) - totalS(b, scope))[0].push(file);
  return lists;
}

/** The folders of `test` with unit tests. The first two use neither the clock nor the network. */
const unitFolders = ["core", "repo", "io", "app", "cli", "page"];
const isIn = (folders) => (file) =>
  folders.some((name) => file.startsWith(join("dist", "test", name, "/")));
const isUnit = isIn(unitFolders);
const isPure = isIn(unitFolders.slice(0, 2));

/**
 * These need their own process: importers replace the HTTP client that a bucket uses, all tests allocate ports, and a
 * test of the blob store lowers the limit on open files.
 */
const alone = /\/(s3-bucket|free-ports|blob-store)\.test\.js$/;
const filesPerProcess = (scope) => (scope === "quick" ? 50 : 16);

const endMarkOf = (path) => `${path}.ended`;

/**
 * Unit tests share processes, since loading the modules takes longer than most of them: a few for the
 * core, which is pure, and a few for the other files. Tests with real processes need one of their own. Node runs files
 * in the order of their names. The slowest start first, so that no processor is idle at the end while one of them runs.
 */
function together(files, scope) {
  const directory = mkdtempSync(join(work, "suite-"));
  const pure = files.filter(isPure);
  const shared = files.filter((file) => isUnit(file) && !isPure(file) && !alone.test(file));
  const others = files.filter((file) => !pure.includes(file) && !shared.includes(file));
  return [
    ...balanced(pure, availableParallelism(), scope),
    ...balanced(shared, Math.ceil(shared.length / filesPerProcess(scope)), scope),
    ...others.map((file) => [file]),
  ]
    .filter(({ length }) => length > 0)
    .sort((a, b) => totalS(b, scope) - totalS(a, scope))
    .map((list, i) => {
      const path = join(directory, `${String(i).padStart(3, "0")}-${basename(list[0])}.mjs`);
      const paths = list.map((file) => join(root, file));
      writeFileSync(path, programFor(paths, endMarkOf(path)));
      return path;
    });
}

/**
 * Node 20 spends a quarter of the time of a test on optimising code that has run for the last time. If another thread does
 * that while the process ends, it can hang forever (nodejs/node#54918).
 */
function flagsOf(program) {
  const { stdout } = spawnSync(program, ["--version"], { encoding: "utf8" });
  return stdout.startsWith("v20.")
    ? ["--interrupt-budget=500000", "--no-concurrent-recompilation"]
    : [];
}

/** Prints the output of `node --test`, and returns its exit status. Kills it if it hangs, or if this process exits. */
async function supervise(child, print, limitMs) {
  const stop = () => child.kill();
  process.prependListener("exit", stop);
  // On newer versions of Node, --test-timeout ends a test but not its process.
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

/** Records the tools that a suite lacked, and the durations of its files. */
function remember({ skipped, ran }, scope) {
  for (const [, tools] of skipped.map((reason) => /^needs (.+)/.exec(reason)).filter(Boolean))
    for (const tool of tools.split(", ")) missing.add(tool);
  if (scope === env.SMALTI_TESTS) for (const [file, took] of ran) durations[nameOf(file)] = took;
}

let runs = 0;

/**
 * Runs test files. Returns how many tests passed and failed, and the failures. `print` gets the output.
 * `more`: extra environment variables. `isLast`: they run at a low priority.
 */
async function run(
  files,
  {
    program,
    scope,
    concurrency,
    print,
    more,
    isLast,
    flags = flagsOf(program),
    limitMs = (isLast ? 3 : 1) * fileLimitMs,
  },
) {
  const summary = join(work, `summary-${runs++}.json`);
  const reporters = ["--test-reporter=spec", "--test-reporter-destination=stdout"];
  reporters.push(
    "--test-reporter=./scripts/reporter.mjs",
    `--test-reporter-destination=${summary}`,
  );
  const limits = [`--test-concurrency=${concurrency}`, `--test-timeout=${limitMs}`];
  // Property tests draw the same cases in each run; see there.
  const seeds = ["--import", "./dist/test/support/same-seeds.js"];
  const programs = together(files, scope);
  const args = [...flags, ...seeds, "--test", ...limits, ...reporters, ...programs];
  const startedMs = performance.now();
  const child = spawn(program, args, {
    cwd: root,
    stdio: ["ignore", "pipe", "pipe"],
    env: {
      ...env,
      ...(scope === "quick" ? offline : {}),
      ...more,
      PATH: dirname(program) + delimiter + env.PATH,
      SMALTI_TESTS: scope,
    },
  });
  if (isLast) setPriority(child.pid, constants.priority.PRIORITY_BELOW_NORMAL);
  const status = await supervise(child, print, limitMs);
  if (child.killed) {
    const reason = `No test reported for ${limitMs / 1000} s. The output above shows which tests have finished.`;
    return { pass: 0, fail: 1, failures: [{ name: "a suite that hangs", reason }] };
  }
  const tookS = Math.round((performance.now() - startedMs) / 1000);
  const { totals, skipped, ran, failures } = resultOf(summary, programs);
  remember({ skipped, ran }, scope);
  const longest = ran.toSorted(([, a], [, b]) => b.ms - a.ms);
  const times = longest.map(([file, { ms }]) => `${basename(file)} ${(ms / 1000).toFixed(0)}`);
  print(`${tookS} s. Longest files, in seconds: ${times.slice(0, 10).join(", ")}\n`);
  return {
    pass: totals.pass,
    fail: Math.max(totals.fail, status === 0 && failures.length === 0 ? 0 : 1),
    failures,
  };
}

/** Runs a suite, and prints its output as it comes. */
async function suite(title, files, options = {}) {
  await suiteTo((text) => void process.stdout.write(text), [title, files, options]);
}

/** Starts a suite. Returns a function that waits for its end, and prints its output. */
function meanwhile(...one) {
  const output = [];
  const ran = suiteTo((text) => void output.push(text), one);
  return () => ran.then(() => process.stdout.write(output.join("")));
}

/** Runs suites concurrently, since each has periods in which it only waits. Prints their output one after the other. */
async function sideBySide(first, ...others) {
  const ends = others.map((one) => meanwhile(...one));
  await suite(...first);
  for (const end of ends) await end();
}

async function suiteTo(print, [title, files, options = {}]) {
  if (files.length === 0) return;
  print(`\n── ${title}\n`);
  for (const file of files) started.add(file);
  // One more than processors, since most tests also wait.
  const most = Math.min(8, availableParallelism() + 1);
  const how = {
    program: usualNode,
    scope: env.SMALTI_TESTS,
    concurrency: most,
    print,
    ...options,
  };
  const result = await run(files, how);
  totals.pass += result.pass;
  totals.fail += result.fail;
  failures.push(...result.failures);
}

/** Files that `npm test` leaves out: they are slow for what they find, or need tools that few people have. */
const slow = [
  /\/(dag-jump|marks|static-mirror|hints)\.test\.js$/,
  /\/(free-ports|import|import-(apt|git|npm|pypi|rsync))\.test\.js$/,
  /\/sim\/(adversaries|crash-matrix|epochs|impossible|one-cheater|power-cut)\.test\.js$/,
  /\/sim\/(registers|situations|swarm|twins)\.test\.js$/,
];
/** Files that `npm test` leaves out too, because most of their tests take a second or more. `npm run check` runs them. */
const costly = [
  /\/repo\/(collections|house|install)\.test\.js$/,
  /\/core\/\w+\/(all-stopped|causality|embargo-resharing|execution-fuzz|pbft-lost-disk)\.test\.js$/,
  /\/io\/storage\/(bucket-listing|bucket-mishaps|cold-files|s3-bucket)\.test\.js$/,
  /\/io\/\w+\/(blob-recovery|node-file|recipes|sorted-runs|uploads)\.test\.js$/,
  /\/app\/content\/(content-swarm|delta-limits|large-intake|slow-sources)\.test\.js$/,
  /\/app\/trees\/(bulk-download|chunk-download|hash-pool|selection|tree-queries)\.test\.js$/,
  /\/app\/\w+\/(broadcast-(client|reader)|data-check|key-erasure|state-transfer)\.test\.js$/,
  /\/app\/signing\/(renewals|threshold-signers)\.test\.js$/,
  /\/cli\/(import-run|shell-completion)\.test\.js$/,
];
/** Tests with real processes that only `npm run test:long` runs. */
const long = [
  // Smaller tests, simulated seeds or the random walk cover the same rules.
  /\/(attack-matrix|consensus|damage|failover|hand-over|independent|lag|odd-trees|opinion|repute|situations|walk)\.test\.js$/,
  /\/(copies|directory-model|failpoints|gc|lost-state|state-transfer)\.test\.js$/,
  // They are slow, and unit tests or the random walk exercise the same features.
  /\/(builders|delta|durability|embargo|epochs|import|joint-key|light|receipts)\.test\.js$/,
  /\/(log-witnesses|registers|relay|serve|staged|takedown|waiting-period|wiped)\.test\.js$/,
  /\/(export-refounding|local-erasure|publishing-load|skipped-heights|three-writers)\.test\.js$/,
  // They are slow, and test experimental or rarely changed parts.
  /\/(bench|console|genesis-agree|refound-together|s3|split)\.test\.js$/,
  /\/(archive|deb|incremental|manage|neighbours|refounding|returning-registers)\.test\.js$/,
  /\/(bwlimit|reading-bundle|web-root)\.test\.js$/,
  // They are slow, and CI must end within 30 minutes.
  /\/(dropped-history|file-service|hostile-floods|hostile-names|import-add|long-links)\.test\.js$/,
  /\/(beside-nginx|client-environment|console-lies|export-accidents)\.test\.js$/,
  /\/(sendfile|traffic)\.test\.js$/,
  // They are slow, and test diagnoses and the manual.
  /\/(health|mistakes|next-steps|one-to-four|operator-guides|why)\.test\.js$/,
  /\/(alerts|guides|repository-guide)\.test\.js$/,
];
const inScope = (file) => what === "long" || !long.some((one) => one.test(file));
/** Tests that kill hosts, fill or damage their disks, or depend on timing. They do not run among many others. */
const killing = /\/(disk-full|failpoints|hand-over|kill|lag|power-cut|wiped)\.test\.js$/;

/** The oldest and the newest version in the range that `engines` promises. */
const [oldestNode, newestNode] = ["20.19.0", "26"];
/** `npm test` has run on the installed Node. What it leaves out runs on the newest, which takes a quarter less time. */
const usualNode = what === "all" ? nodeOf(newestNode) : process.execPath;
/** Hundreds of processes load the same code. Newer versions of Node can cache the compiled code. */
const manyProcesses = { more: { NODE_COMPILE_CACHE: join(work, "compiled") } };

const small = unitFolders.flatMap((name) => testFiles(join("test", name)));
const simulated = testFiles("test/sim");
const story = testFiles("test/story");
const walks = "dist/test/walk/walk.test.js";
const failureLoop = "dist/test/walk/failure-loop.test.js";
const isSlow = (file) =>
  [...slow, ...(what === "check" ? [] : costly)].some((one) => one.test(file));
/** Whether a test draws more cases in longer runs. */
const draws = (file) =>
  /support\/scope\.js|"fast-check"/.test(readFileSync(join(root, file), "utf8"));
/** Whether a test, or a helper of it, uses sockets, files, threads or `node:crypto`, which differ among versions of Node. */
function usesPlatform(file, seen = new Set()) {
  if (seen.has(file)) return false;
  seen.add(file);
  const text = readFileSync(join(root, file), "utf8");
  const platform =
    /"node:(fs|net|https?|tls|worker_threads|child_process|crypto)\b|\/(src\/io\/(?!ports)|testing\/network)/;
  const imported = [...text.matchAll(/from "(\.[^"]+)"/g)].map(([, path]) =>
    join(dirname(file), path),
  );
  return (
    platform.test(text) ||
    imported.some((path) => path.startsWith("dist/test/") && usesPlatform(path, seen))
  );
}
/** The unit tests that are worth repeating on another version of Node. */
const dependsOnNode = (file) => !isPure(file) && usesPlatform(file);
/** Which of these files this run includes. */
const included = (files) =>
  files.filter((file) =>
    isQuick
      ? !isSlow(file)
      : what === "long" || isSlow(file) || draws(file) || (isUnit(file) && dependsOnNode(file)),
  );

if (what !== "quick")
  await steps(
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
  );
if (!isQuick)
  await steps(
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
  );
// Packing, which rebuilds, has finished. These do not depend on timing. They get the processors while the others wait.
const computed = meanwhile(
  "the core, simulated worlds and random walks",
  what === "quick" || what === "all"
    ? [...included([...small.filter(isPure), ...simulated]), walks, failureLoop]
    : [],
  {
    concurrency: what === "all" ? availableParallelism() : 2 * availableParallelism(),
    isLast: true,
  },
);
/** It installs all missing tools. One early installation takes far less time than one for each test. */
const tools = "dist/test/clients/tools.test.js";
const packaged = [
  "the package, installed",
  [...testFiles("test/package").filter(inScope), tools],
  { program: process.execPath },
];
const units = "unit tests, properties, figures";
const impure = included(small).filter((file) => !isPure(file));
// Many of these tests depend on timing, so the suites run one after the other.
if (what === "all") {
  await suite(units, impure, manyProcesses);
  await suite(...packaged);
} else if (what === "quick")
  // Many of these mostly wait, so all their processes start at once.
  await suite(
    `${units}, one story over real processes, and real, unmodified clients`,
    [...impure, ...story, "dist/test/clients/clients.test.js"],
    { concurrency: 4 * availableParallelism(), ...manyProcesses },
  );
else await suite(units, included(small));
if (what === "long") await suite("simulated worlds", simulated, { flags: [] });
if (!isQuick) {
  const system = testFiles("test/system").filter(inScope);
  await suite(
    "real processes, sockets and disks; real, unmodified clients",
    [
      ...testFiles("test/clients").filter((file) => file !== tools && inScope(file)),
      ...testFiles("test/walk").filter((file) => file !== failureLoop && inScope(file)),
      ...system.filter((file) => !killing.test(file)),
    ],
    manyProcesses,
  );
  const repeated = small.filter((file) => !slow.some((one) => one.test(file)));
  const versions = (what === "long" ? [oldestNode, newestNode] : []).map((version) => [
    `unit tests on Node ${version}`,
    repeated,
    { program: nodeOf(version), scope: "quick", concurrency: 2, ...manyProcesses },
  ]);
  await sideBySide(
    [
      "real processes that die, lose and lag",
      system.filter((file) => killing.test(file)),
      { concurrency: 2, ...manyProcesses },
    ],
    ...versions,
  );
  if (what === "long") {
    await suite("one story over real processes", story);
    await suite(...packaged);
    await suite("every failure of a file operation", [failureLoop], { limitMs: 3 * fileLimitMs });
  }
}
await computed();
if (what === "long")
  for (const file of testFiles("test").filter((one) => !started.has(one))) {
    totals.fail++;
    failures.push({ name: file, reason: "It did not run. Add it to a suite in scripts/test.mjs." });
  }
saveDurations(what, durations);
if (what === "quick")
  console.log(
    `\nProperties drew 30 of 100 cases. npm run check adds types and lint. npm run test:all runs the rest of CI, as root on Debian.${
      missing.size === 0
        ? ""
        : `\nNot tested, since it is not installed: ${[...missing].sort().join(", ")}.`
    }`,
  );
for (const { file, name, reason } of failures)
  console.log(`\nFailed: ${file === undefined ? "" : `${file}: `}${name}\n${reason}`);
console.log(`\n${totals.pass} passed, ${totals.fail} failed`);
// A pipe takes the output asynchronously, and exit would drop the rest.
process.stdout.write("", () => process.exit(totals.fail === 0 ? 0 : 1));
