// Mutation testing: plants bugs one by one in a copy of the build, and prints what detects each: the tests
// near it, then simulated seeds, then all unit tests.
// npm run test:mutants [-- --only TEXT[,TEXT…]] [--from K] [--seeds N] [--by seeds|near|walk] [--list]
// --from starts with the K-th bug. --by tries only seeds, the tests near a bug or random walks, and skips the run
// without a bug.
// --list only checks that every bug can be planted.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { past } from "../dist/test/walk/past.js";
import { mutants } from "../sim/mutants/mutants.mjs";
import { expectedS, nameOf } from "./durations.mjs";

const { values } = parseArgs({
  options: {
    only: { type: "string", default: "" },
    seeds: { type: "string", default: "40" },
    from: { type: "string", default: "1" },
    list: { type: "boolean", default: false },
    by: { type: "string", default: "all" },
  },
});
const root = fileURLToPath(new URL("..", import.meta.url));
const work = mkdtempSync(join(tmpdir(), "smalti-mutants-"));
// Tests may read any file of the repository, so everything is copied except the installed packages.
for (const name of readdirSync(root))
  if (name !== "node_modules" && name !== ".git")
    cpSync(join(root, name), join(work, name), { recursive: true });
symlinkSync(join(root, "node_modules"), join(work, "node_modules"));

/** Commands and hosts run from the bundle. */
function bundle() {
  execFileSync(process.execPath, ["scripts/bundle.mjs"], { cwd: work });
}

function plant({ file, find, put }) {
  const path = join(work, "dist/src", file);
  const whole = readFileSync(path, "utf8");
  const places = whole.split(find).length - 1;
  if (places !== 1) throw new Error(`${file}: "${find}" occurs ${places} times, not once`);
  writeFileSync(
    path,
    whole.replace(find, () => put),
  );
  const { status, stderr } = spawnSync(process.execPath, ["--check", path], { encoding: "utf8" });
  // A syntax error would fail every test, and so prove nothing.
  if (status !== 0) throw new Error(`${file} with "${put}" cannot be parsed: ${stderr}`);
  return () => writeFileSync(path, whole);
}

const seedRunner = `
  import { campaign, planOf } from ${JSON.stringify(join(work, "dist/sim/index.js"))};
  let at; let done = 0;
  const kinds = JSON.parse(process.argv[2]);
  const jobs = (function* () { for (let i = 0; i < ${Number(values.seeds)} && at === undefined; i++) yield { seed: 5000 + i, options: kinds[i % kinds.length] }; })();
  const timer = setTimeout(() => { console.log(JSON.stringify({ at: done + 1, why: "the simulation hangs" })); process.exit(); }, 150_000);
  await campaign({ jobs, onSeed: (r) => { done++; if (r.failure !== undefined && at === undefined) { at = { at: done, seed: r.seed, why: r.failure.split("\\n")[0] }; } } });
  clearTimeout(timer);
  console.log(JSON.stringify(at ?? null));
  process.exit();
`;

const runnerFile = join(work, "seeds.mjs");
writeFileSync(runnerFile, seedRunner);

/** Returns the simulated worlds that run the code of a source file. */
function worldsOf(file = "") {
  if (/\/register(s|-server)?\//.test(file)) return [{ registers: true }];
  if (/core\/pbft/.test(file)) return [{ consensus: "pbft" }, { consensus: "collector" }];
  if (
    /core\/(committee|proof)|succession|app\/host\/store\/\w+\/(state-transfer|rewind|replay|rebuild|epoch-trail|contested)/.test(
      file,
    )
  )
    return [{ epochs: true }, {}];
  if (/host-store/.test(file)) return [{}, {}, { epochs: true }];
  return [{}];
}

function bySeeds(file) {
  const ran = spawnSync(process.execPath, [runnerFile, JSON.stringify(worldsOf(file))], {
    cwd: work,
    encoding: "utf8",
  });
  if (ran.status !== 0)
    return `the simulation crashes: ${ran.stderr.split("\n").find((line) => /Error/.test(line)) ?? ran.stderr.slice(0, 80)}`;
  const found = JSON.parse(ran.stdout.trim().split("\n").at(-1) ?? "null");
  return found === null ? undefined : `seed ${found.at}: ${found.why}`;
}

/** Returns the arguments that select the walks that once failed and whose titles contain a text. */
function storyArguments(text) {
  const places = past.flatMap(({ says }, i) => (says.includes(text) ? [String(i + 1)] : []));
  if (places.length === 0) throw new Error(`no walk has "${text}" in its title`);
  return ["--past", ...places];
}

/** Runs the walks of a story; without one, all that once failed, then random ones. Returns the first that fails. */
async function byWalk(story) {
  if (story !== undefined) return firstFailure(storyArguments(story));
  return (
    (await firstFailure(["--past"])) ?? firstFailure(["--steps", "40", "--count", values.seeds])
  );
}

async function firstFailure(args) {
  const child = spawn(process.execPath, [join(work, "dist/test/machine/main.js"), ...args], {
    stdio: ["ignore", "pipe", "ignore"],
  });
  for await (const line of createInterface({ input: child.stdout })) {
    const { report } = JSON.parse(line);
    if (report === undefined) continue;
    child.kill("SIGKILL");
    return report.split("\n").slice(0, 2).join(" ");
  }
  return child.exitCode !== 0 && child.exitCode !== null ? "the simulation ends" : undefined;
}

/** Lists the built tests below a folder of `test`. */
function testsIn(folder) {
  const directory = join("dist/test", folder);
  if (!existsSync(join(work, directory))) return [];
  return readdirSync(join(work, directory), { recursive: true })
    .filter((name) => name.endsWith(".test.js"))
    .map((name) => join(directory, name));
}

/** The folders of `test` for modules that have none of their own name. */
const otherTestFolders = new Map([
  ["app/browser", "io/signatures"],
  ...["audit", "copy", "delta", "local", "publish", "verify"].map((name) => [
    `app/${name}`,
    "app/trees",
  ]),
  ...["builders", "changes", "import-run", "watch"].map((name) => [`app/${name}`, "cli"]),
  ["app/signatures", "app/signing"],
  ["app/trust-files", "app/config"],
  ["app/register-server", "app/registers"],
  ["app/register-service", "app/registers"],
  ["core/codec", "core/base"],
  ["core/crypto", "core/base"],
  ["core/split", "core/replica"],
]);

/** Returns the folder of `test` for the module of a source file: `app/host/store/…` is tested in `app/store`. */
function testFolderOf(file) {
  if (file.startsWith("cli/")) return "cli";
  const folder = file
    .replace(/^app\/(host|client|shared)\//, "app/")
    .split("/", 2)
    .join("/");
  return otherTestFolders.get(folder) ?? folder;
}

/** Source file → the test files that have detected a bug in it. */
const detectors = new Map();

/** Lists the tests of a source file's module: first those that are likely to detect a bug, then the fastest. */
function testsNear(file) {
  const isLikely = (path) =>
    detectors.get(file)?.includes(path) || basename(path).includes(basename(file, ".js"));
  const cost = (path) => expectedS(path, "all") / (isLikely(path) ? 100 : 1);
  return testsIn(testFolderOf(file)).sort((a, b) => cost(a) - cost(b));
}

/** Returns what fails of the walk or test that a bug names, or else of the tests of its module. */
async function byNear({ file, test, title, story }) {
  if (story !== undefined) return byWalk(story);
  for (const path of test === undefined ? testsNear(file) : [`dist/test/${test}.test.js`]) {
    const red = await redOf([path], title);
    if (red === undefined) continue;
    detectors.set(file, [...(detectors.get(file) ?? []), path]);
    return `${nameOf(path)}: ${red}`;
  }
  return undefined;
}

function byUnitTests(except = []) {
  const all = ["core", "io", "app", "cli", "page"].flatMap(testsIn);
  return redOf(all.filter((path) => !except.includes(path)));
}

/** Returns what detects a planted bug, if anything. The cheapest means come first. */
async function detect(mutant) {
  const { file, test, story } = mutant;
  if (values.by === "walk") return byWalk(story);
  if (values.by === "seeds") return bySeeds(file);
  const near = await byNear(mutant);
  if (values.by === "near" || (test ?? story) !== undefined) return near;
  return near ?? bySeeds(file) ?? byUnitTests(testsNear(file));
}

/**
 * Returns the first test of `files` that fails, if any; with `title`, only of the tests whose titles match it. A test
 * that hangs, which a bug may cause, counts as failed. The limit applies to each test: a whole file may take longer.
 */
async function redOf(files, title) {
  const only = title === undefined ? [] : [`--test-name-pattern=${title}`];
  const args = ["--test", "--test-reporter=tap", ...only, ...files];
  const stdio = ["ignore", "pipe", "ignore"];
  const child = spawn(process.execPath, args, { cwd: work, stdio, detached: true });
  let red;
  const stop = (verdict) => {
    red ??= verdict;
    try {
      process.kill(-child.pid, "SIGKILL");
    } catch (error) {
      // All processes of the group have exited.
      if (error.code !== "ESRCH") throw error;
    }
  };
  let passed = 0;
  const timer = setTimeout(
    () => stop(`hangs after ${passed} tests`),
    files.length === 1 ? 150_000 : 600_000,
  );
  for await (const line of createInterface({ input: child.stdout })) {
    if (red !== undefined) continue;
    if (/^\s*not ok/.test(line)) stop(line.replace(/^\s*not ok \d+ - /, "").slice(0, 90));
    else if (/^\s*ok /.test(line)) {
      passed++;
      timer.refresh();
    }
  }
  clearTimeout(timer);
  return red;
}

// Without a bug nothing may fail; otherwise every verdict below is worthless.
if (!values.list && values.by === "all") {
  const found = bySeeds() ?? (await byUnitTests());
  if (found !== undefined) throw new Error(`without a bug: ${found}`);
  console.log("without a bug: all seeds and tests pass");
}
const wanted = values.only.split(",");
const chosen = mutants
  .slice(Number(values.from) - 1)
  .filter(({ says }) => wanted.some((text) => says.includes(text)));
const rows = [];
for (const [i, mutant] of chosen.entries()) {
  const undos = [plant(mutant)];
  // Further edits, three strings each (file, text, replacement), for other checks that would mask the bug.
  const also = [...(mutant.also ?? [])];
  while (also.length > 0) {
    const [file, find, put] = also.splice(0, 3);
    undos.push(plant({ file, find, put }));
  }
  if (mutant.story !== undefined) storyArguments(mutant.story);
  if (!values.list) {
    if (mutant.isBundled) bundle();
    const verdict = (await detect(mutant)) ?? "SURVIVES";
    rows.push({ says: mutant.says, file: mutant.file, verdict });
    console.log(`${i + 1}/${chosen.length} ${mutant.says}: ${verdict.slice(0, 140)}`);
  }
  for (const undo of undos.reverse()) undo();
  if (mutant.isBundled && !values.list) bundle();
}
rmSync(work, { recursive: true, force: true });
const alive = rows.filter(({ verdict }) => verdict === "SURVIVES");
console.log(
  `\n${rows.length} bugs planted, ${rows.length - alive.length} detected, ${alive.length} survive`,
);
for (const { says, file } of alive) console.log(`  survives: ${says} (${file})`);
process.exit(alive.length === 0 ? 0 : 1);
