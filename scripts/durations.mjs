// How long tests take. Each run of `scripts/test.mjs` saves the duration of every file and test in `dist/durations`.
// `node scripts/durations.mjs` rewrites the table `test/durations.json` from the last runs, and prints the slowest tests.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";

const pathOf = (path) => fileURLToPath(new URL(`../${path}`, import.meta.url));
const tableFile = pathOf("test/durations.json");
const savedFile = (what) => pathOf(`dist/durations/${what}.json`);
const table = JSON.parse(readFileSync(tableFile, "utf8"));

/** The table omits faster files, seconds. */
const listedMinS = 3;

/** Names a built test file by its place in `test`: `core/mirror/dkg`. */
export const nameOf = (file) => file.replace(/^.*dist\/test\/|\.test\.js$/g, "");

/** Returns how many seconds a file is expected to take in a scope, beside the other tests. */
export function expectedS(file, scope) {
  return table[scope === "quick" ? "quick" : "all"][nameOf(file)] ?? 1;
}

/** Saves the durations of a run: file → `{ ms, tests }`, where `tests` has a pair `[name, ms]` for each test. */
export function saveDurations(what, files) {
  mkdirSync(dirname(savedFile(what)), { recursive: true });
  writeFileSync(savedFile(what), JSON.stringify(files));
}

function rewriteTable() {
  for (const what of Object.keys(table).filter((name) => existsSync(savedFile(name)))) {
    const files = Object.entries(JSON.parse(readFileSync(savedFile(what), "utf8"))).sort();
    const rows = files.map(([name, { ms }]) => [name, Math.round(ms / 1000)]);
    table[what] = Object.fromEntries(rows.filter(([, seconds]) => seconds >= listedMinS));
    const tests = files.flatMap(([file, one]) =>
      one.tests.map(([name, ms]) => ({ file, name, ms })),
    );
    console.log(`The slowest tests of ${what}, in seconds:`);
    for (const { file, name, ms } of tests.sort((a, b) => b.ms - a.ms).slice(0, 20))
      console.log(`${(ms / 1000).toFixed(1).padStart(7)}  ${file}: ${name}`);
  }
  writeFileSync(tableFile, `${JSON.stringify(table, undefined, 2)}\n`);
}

if (process.argv[1] === fileURLToPath(import.meta.url)) rewriteTable();
