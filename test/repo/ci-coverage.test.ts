// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

interface File {
  readonly name: string;
  readonly tier: string;
}

interface Suite {
  readonly scope: string;
  readonly files: readonly File[];
}

/** What a planted bug says about the tests that must detect it. */
interface Mutant {
  readonly says: string;
  readonly test?: string;
  readonly title?: string;
  readonly story?: string;
}

const root = new URL("../../../", import.meta.url);
const read = (path: string): string => readFileSync(new URL(path, root), "utf8");
const sourceOf = (name: string): string => read(`test/${name}.test.ts`);
const { testFiles, builtPathOf } = await import(new URL("scripts/test-files.mjs", root).href);
const { planOf } = await import(new URL("scripts/test-plan.mjs", root).href);
const { mutants } = await import(new URL("sim/mutants/mutants.mjs", root).href);

const files: readonly File[] = testFiles();
const suitesOfCi: readonly Suite[] = ["quick", "ci"].flatMap((run) => planOf(run, files, 2).suites);

const lister = fileURLToPath(new URL("../support/list-tests.js", import.meta.url));
// Test files create directories as they load, and the hooks that remove them do not run.
const work = mkdtempSync(join(tmpdir(), "smalti-listing-"));
after(() => rmSync(work, { recursive: true }));

const scopesInCi = (name: string): readonly string[] =>
  suitesOfCi.flatMap((suite) =>
    suite.files.some((file) => file.name === name) ? [suite.scope] : [],
  );

function listTitles(name: string, scope: string): readonly string[] {
  const env = { ...process.env, SMALTI_TESTS: scope, TMPDIR: work };
  const args = [lister, builtPathOf(name)];
  const output = execFileSync(process.execPath, args, { cwd: root, env, encoding: "utf8" });
  return (JSON.parse(output) as string[][]).flat();
}

const titlesByFile = new Map<string, readonly string[]>();

/** Returns the titles of the tests of a file that CI runs, and those of their suites. */
function titlesInCi(name: string): readonly string[] {
  const titles =
    titlesByFile.get(name) ?? scopesInCi(name).flatMap((scope) => listTitles(name, scope));
  titlesByFile.set(name, titles);
  return titles;
}

/** Whether CI runs any test of a file. Loading a file takes time, and most skip no tests. */
function runsInCi(name: string): boolean {
  if (scopesInCi(name).length === 0) return false;
  return !/"long"|isLong|skip|todo/.test(sourceOf(name)) || titlesInCi(name).length > 0;
}

function isCheckedInCi({ test: name, title, story }: Mutant): boolean {
  if (story !== undefined) return titlesInCi("walk/walk").some((text) => text.includes(story));
  if (name === undefined) return true;
  if (title === undefined) return runsInCi(name);
  return titlesInCi(name).some((text) => new RegExp(title).test(text));
}

test("CI runs the test or walk that a planted bug names", () => {
  const all: readonly Mutant[] = mutants;
  for (const field of ["test", "title", "story"] as const)
    assert.ok(all.some((mutant) => mutant[field] !== undefined));
  const skipped = all.filter((mutant) => !isCheckedInCi(mutant));
  assert.deepEqual(
    skipped.map(({ says, test: name, title, story }) => `${says}: ${story ?? title ?? name}`),
    [],
  );
});

/** The files of the tests that the table of guarantees names in words. Seeds check the invariants. */
const described = [
  [/\bI\d+\b/, "sim/seeds"],
  [/crash matrix/, "sim/crash-matrix"],
  [/random DAGs/, "core/dag/dag-order"],
] as const;

test("CI runs every test that the table of guarantees names", () => {
  const [table = ""] =
    /^\| guarantee \|.*\n(\|.*\n)+/m.exec(read("docs/internals/testing.md")) ?? [];
  const rows = table.trim().split("\n").slice(2);
  assert.ok(rows.length > 5, `${rows.length} guarantees`);
  for (const row of rows) {
    const [, guarantee, , tests = ""] = row.split("|");
    const names = [
      ...[...tests.matchAll(/`test\/([^`]+)\.test\.ts`/g)].map(([, name = ""]) => name),
      ...described.flatMap(([words, name]) => (words.test(tests) ? [name] : [])),
    ];
    assert.ok(names.length > 0, `the row of${guarantee}names no test`);
    for (const name of names)
      assert.ok(runsInCi(name), `CI skips ${name}, the test of${guarantee}`);
  }
});

test("CI runs the commands of the README and of every start page", () => {
  const startPages = readdirSync(new URL("docs/start", root)).filter((name) =>
    name.endsWith(".md"),
  );
  assert.ok(startPages.length > 0);
  // The test of a page takes the commands from the page, and its title begins with the page's path.
  const isFollowed = (page: string): boolean =>
    files
      .filter(({ name }) => sourceOf(name).includes(`new Page("${page}")`))
      .some(({ name }) => titlesInCi(name).some((title) => title.startsWith(page)));
  const pages = ["README.md", ...startPages.map((name) => `docs/start/${name}`)];
  assert.deepEqual(
    pages.filter((page) => !isFollowed(page)),
    [],
  );
});

test("CI runs both commands, the README's installation, and the test of a fork", () => {
  for (const command of ["npm test", "npm run test:all"])
    assert.ok(read(".ci/run").includes(`\n${command} || failed=1\n`), command);
  assert.ok(titlesInCi("package/install").some((title) => title.startsWith("the README's")));
  assert.ok(titlesInCi("sim/adversaries").some((title) => title.includes("twins cause forks")));
});

test("CI runs serve --watch, and installs the Debian package", () => {
  assert.ok(titlesInCi("system/hosts/serve").some((title) => title.startsWith("--watch")));
  assert.ok(titlesInCi("package/deb").some((title) => title.startsWith("an ordinary user runs")));
});

test("only a quick file has quick tests, since no run of CI would include others", () => {
  const others = files.filter(({ tier }) => tier !== "quick").map(({ name }) => name);
  assert.deepEqual(
    others.filter((name) => /\btier\([^)]*"quick"/.test(sourceOf(name))),
    [],
  );
});
