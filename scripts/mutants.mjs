// Mutation testing: plants bugs one by one in a copy of the build, and prints what detects each: the tests
// near it, then simulated seeds, then all unit tests.
// npm run test:mutants [-- --only TEXT[,TEXT…]] [--from K] [--seed FIRST] [--seeds N] [--by seeds|near|walk] [--list]
// --from starts with the K-th bug. --by tries only seeds, the tests near a bug or random walks.
// --list only checks that every bug can be planted.
import { execFileSync, spawnSync } from "node:child_process";
import {
  chmodSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { basename, join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { past } from "../dist/test/walk/past.js";
import { mutants } from "../sim/mutants/mutants.mjs";
import { detector } from "./detection.mjs";
import { expectedS, nameOf } from "./durations.mjs";
import { temporaryDirectory } from "./temporary.mjs";

const { values } = parseArgs({
  options: {
    only: { type: "string" },
    seed: { type: "string", default: "5000" },
    seeds: { type: "string", default: "40" },
    from: { type: "string", default: "1" },
    list: { type: "boolean", default: false },
    by: { type: "string", default: "all" },
  },
});
if (!["all", "seeds", "near", "walk"].includes(values.by))
  throw new Error("--by takes seeds, near or walk");
for (const name of ["seed", "seeds", "from"])
  if (!/^[1-9]\d*$/.test(values[name])) throw new Error(`--${name} takes a positive integer`);
const wanted = values.only?.split(",");
for (const text of wanted ?? [])
  if (text === "" || !mutants.some(({ says }) => says.includes(text)))
    throw new Error(`--only: "${text}" names no bug of sim/mutants`);
const chosen = mutants
  .slice(Number(values.from) - 1)
  .filter(({ says }) => wanted?.some((text) => says.includes(text)) ?? true);
if (chosen.length === 0) throw new Error("--only and --from select no bug of sim/mutants");
// Only the tests that CI runs count.
process.env.SMALTI_TESTS_SKIP = "long";
// A check must draw the same cases with and without the bug.
if (process.env.SMALTI_SEED === "random") {
  process.env.SMALTI_SEED = String(Date.now() % 2 ** 31);
  console.log(`SMALTI_SEED=${process.env.SMALTI_SEED}`);
}

const root = fileURLToPath(new URL("..", import.meta.url));
const seedRunner = `
  import { campaign } from "./dist/sim/index.js";
  const kinds = JSON.parse(process.argv[2]);
  const jobs = Array.from({ length: ${Number(values.seeds)} }, (_, i) => ({ seed: ${Number(values.seed)} + i, options: kinds[i % kinds.length] }));
  await campaign({ jobs: jobs.values(), onSeed: ({ seed, failure }) => failure === undefined || console.log(\`seed \${seed}: \${failure}\`) });
  process.exit();
`;

/** Copies everything except the installed packages: tests may read any file of the repository. */
function copyOfBuild() {
  const copy = temporaryDirectory("smalti-mutants-");
  for (const name of readdirSync(root))
    if (name !== "node_modules" && name !== ".git")
      cpSync(join(root, name), join(copy, name), { recursive: true });
  symlinkSync(join(root, "node_modules"), join(copy, "node_modules"));
  writeFileSync(join(copy, "seeds.mjs"), seedRunner);
  bundle(copy);
  return copy;
}

const work = copyOfBuild();
const failureOf = detector({ clean: copyOfBuild(), planted: work });
// A test that is killed cannot remove its own files. The name is short, since it is part of the paths of sockets.
process.env.TMPDIR = temporaryDirectory("m");
// Some tests run programs as another user.
chmodSync(process.env.TMPDIR, 0o1777);

/** Commands and hosts run from the bundle. */
function bundle(cwd) {
  execFileSync(process.execPath, ["scripts/bundle.mjs"], { cwd });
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

/** Returns the simulated worlds that run the code of a source file. */
function worldsOf(file) {
  if (/\/register(s|-server)?\//.test(file)) return [{ registers: true }];
  if (/core\/pipelined-pbft/.test(file)) return [{ consensus: "pbft" }, { consensus: "collector" }];
  if (
    /core\/(committee|proof|sync)|host\/sync|succession|app\/host\/store\/\w+\/(state-transfer|rewind|replay|rebuild|epoch-trail|contested)/.test(
      file,
    )
  )
    return [{ epochs: true }, {}];
  if (/host-store/.test(file)) return [{}, {}, { epochs: true }];
  return [{}];
}

const seedsFor = (worlds) => ({
  name: "the simulation",
  args: ["seeds.mjs", JSON.stringify(worlds)],
  failureIn: (line) => (line.startsWith("seed ") ? line : undefined),
});

/** Returns the arguments that select the walks that once failed and whose titles contain a text. */
function storyArguments(text) {
  const places = past.flatMap(({ says }, i) => (says.includes(text) ? [String(i + 1)] : []));
  if (places.length === 0) throw new Error(`no walk has "${text}" in its title`);
  return ["--past", ...places];
}

/** Lists the walks of a story; without one, all that once failed, then random ones. */
function walksFor(story) {
  const selections =
    story === undefined
      ? [["--past"], ["--steps", "40", "--count", values.seeds]]
      : [storyArguments(story)];
  return selections.map((selection) => ({
    name: "the walk",
    args: ["dist/test/machine/main.js", ...selection],
    failureIn: (line) => JSON.parse(line).report?.split("\n").slice(0, 2).join(" "),
  }));
}

/** With `title`, only the tests whose titles match it run. */
const testFile = (path, title) => ({
  name: nameOf(path),
  args: [
    // Property tests must draw the same cases with and without the bug.
    "--import=./dist/test/support/same-seeds.js",
    "--test",
    "--test-reporter=tap",
    ...(title === undefined ? [] : [`--test-name-pattern=${title}`]),
    path,
  ],
  failureIn: (line) => /^\s*not ok \d+ - (.*)/.exec(line)?.[1],
});

/** Lists the built tests below a folder of `test` by their sources: an older build may have left others in dist. */
function testsIn(folder) {
  const directory = join("test", folder);
  if (!existsSync(join(work, directory))) return [];
  return readdirSync(join(work, directory), { recursive: true })
    .filter((name) => name.endsWith(".test.ts"))
    .map((name) => join("dist", directory, name.replace(/\.ts$/, ".js")));
}

/** The folders of `test` for modules that have none of their own name. */
const otherTestFolders = new Map([
  ["app/browser", "io/signatures"],
  ["app/delta", "app/verify"],
  ...["builders", "changes", "import-run"].map((name) => [`app/${name}`, "cli"]),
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

/** Source file → the names of the checks that have detected a bug in it. */
const detectors = new Map();

/** Lists the tests of a source file's module: first those that are likely to detect a bug, then the fastest. */
function testsNear(file) {
  const isLikely = (path) =>
    detectors.get(file)?.includes(nameOf(path)) || basename(path).includes(basename(file, ".js"));
  const cost = (path) => expectedS(nameOf(path), "ci") / (isLikely(path) ? 100 : 1);
  return testsIn(testFolderOf(file)).sort((a, b) => cost(a) - cost(b));
}

/** Lists the checks that may detect a bug, the cheapest first. */
function checksFor({ file, test, title, story, worlds = worldsOf(file) }) {
  if (values.by === "seeds") return [seedsFor(worlds)];
  if (values.by === "walk" || story !== undefined) return walksFor(story);
  if (test !== undefined) {
    if (!existsSync(join(work, `test/${test}.test.ts`)))
      throw new Error(`test/${test}.test.ts is missing`);
    return [testFile(`dist/test/${test}.test.js`, title)];
  }
  const near = testsNear(file);
  const checks = near.map((path) => testFile(path, title));
  if (values.by === "near") return checks;
  const units = ["core", "io", "app", "cli", "page"].flatMap(testsIn);
  const others = units.filter((path) => !near.includes(path)).map((path) => testFile(path));
  return [...checks, seedsFor(worlds), ...others];
}

/** Reads a list that has three strings for each edit. */
function editsOf(list = []) {
  const edits = [];
  for (let i = 0; i < list.length; i += 3)
    edits.push({ file: list[i], find: list[i + 1], put: list[i + 2] });
  return edits;
}

/** Returns how a check fails while the edits are planted, if it does. */
async function failureWith(edits, check, { isBundled }) {
  const undos = edits.map(plant);
  if (isBundled) bundle(work);
  const failure = await failureOf(check);
  for (const undo of undos.reverse()) undo();
  if (isBundled) bundle(work);
  return failure;
}

/** Returns what detects a planted bug, if anything. */
async function detect(mutant) {
  const companions = editsOf(mutant.also);
  for (const check of checksFor(mutant)) {
    const failure = await failureWith(
      [mutant, ...editsOf(mutant.and), ...companions],
      check,
      mutant,
    );
    if (failure === undefined) continue;
    // The failure must come from the bug itself.
    if (companions.length > 0 && (await failureWith(companions, check, mutant))) continue;
    detectors.set(mutant.file, [...(detectors.get(mutant.file) ?? []), check.name]);
    return `${check.name}: ${failure}`;
  }
  return undefined;
}

if (values.list) {
  for (const mutant of chosen) {
    for (const undo of [mutant, ...editsOf(mutant.and), ...editsOf(mutant.also)]
      .map(plant)
      .reverse())
      undo();
    checksFor(mutant);
    // Lets a signal handler run.
    await setImmediate();
  }
  console.log(`${chosen.length} bugs can be planted`);
  process.exit(0);
}

const rows = [];
for (const mutant of chosen) {
  const verdict = (await detect(mutant)) ?? "SURVIVES";
  rows.push({ says: mutant.says, file: mutant.file, verdict });
  const place = `${mutants.indexOf(mutant) + 1}/${mutants.length}`;
  console.log(`${place} ${mutant.says}: ${verdict.slice(0, 140)}`);
}
const alive = rows.filter(({ verdict }) => verdict === "SURVIVES");
console.log(
  `\n${rows.length} bugs planted, ${rows.length - alive.length} detected, ${alive.length} survive`,
);
for (const { says, file } of alive) console.log(`  survives: ${says} (${file})`);
process.exit(alive.length === 0 ? 0 : 1);
