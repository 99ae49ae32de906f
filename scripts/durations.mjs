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

/** Returns how many seconds a file is expected to take in a tier's run, beside the other tests. */
export function expectedS(name, scope) {
  return table[scope][name] ?? (scope === "long" ? table.ci[name] : undefined) ?? 1;
}

const savedDurations = (what) =>
  existsSync(savedFile(what)) ? JSON.parse(readFileSync(savedFile(what), "utf8")) : {};

/**
 * Saves the durations of a run: file → `{ ms, tests }`, where `tests` has a pair `[name, ms]` for each test.
 * A part adds to what the other parts have saved.
 */
export function saveDurations(what, files, { isPart }) {
  mkdirSync(dirname(savedFile(what)), { recursive: true });
  writeFileSync(
    savedFile(what),
    JSON.stringify(isPart ? { ...savedDurations(what), ...files } : files),
  );
}

function rewriteTable() {
  for (const what of Object.keys(table).filter((name) => existsSync(savedFile(name)))) {
    const files = Object.entries(savedDurations(what));
    const measured = files.map(([name, { ms }]) => [name, Math.round(ms / 1000)]);
    // The other parts of a long run may have run elsewhere, so their rows stay.
    const kept = Object.entries(what === "long" ? table.long : {}).filter(([name]) =>
      existsSync(pathOf(`test/${name}.test.ts`)),
    );
    const rows = [...new Map([...kept, ...measured])].sort();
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
