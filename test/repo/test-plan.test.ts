// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";

interface File {
  readonly name: string;
  readonly tier: string;
  readonly traits: readonly string[];
  readonly isRepeated: boolean;
}

interface Suite {
  readonly title: string;
  readonly scope: string;
  readonly files: readonly File[];
  readonly node?: string;
  readonly slices?: readonly number[];
}

interface Plan {
  readonly checks: readonly string[];
  readonly suites: readonly Suite[];
}

const script = (name: string) => import(new URL(`../../../scripts/${name}`, import.meta.url).href);
const { parsePart, parseTierLine, partOf, planOf } = await script("test-plan.mjs");
const { testFiles } = await script("test-files.mjs");
const { expectedS } = await script("durations.mjs");

const files: readonly File[] = testFiles();
const whole: Plan = planOf("long", files, 2);

const namesIn = (suites: readonly Suite[]): string[] =>
  suites.flatMap((suite) => suite.files.map(({ name }) => name)).sort();

/** Lists everything that a plan runs. */
function contentsOf({ checks, suites }: Plan): string[] {
  const tests = suites.flatMap(({ title, scope, node, files: own, slices = ["all"] }) =>
    own.flatMap(({ name }) => slices.map((slice) => [title, scope, node, name, slice].join(" | "))),
  );
  return [...checks, ...tests].sort();
}

function partsOf(plan: Plan, count: number, secondsOf = expectedS): readonly Plan[] {
  return Array.from({ length: count }, (_, i) => partOf(plan, { index: i + 1, count }, secondsOf));
}

test("the first line of a test file states its tier and traits", () => {
  assert.deepEqual(parseTierLine("a", "// Tier: quick"), { tier: "quick", traits: [] });
  assert.deepEqual(parseTierLine("a", "// Tier: ci, exclusive"), {
    tier: "ci",
    traits: ["exclusive"],
  });
  for (const line of ["", "import a;", "// Tier: all", "// Tier: ci, slow", "// Tier: ci, long"])
    assert.throws(() => parseTierLine("a/b", line), /test\/a\/b\.test\.ts does not state its tier/);
});

test("each run includes the files of its tier", () => {
  const examples = [
    { name: "core/once", tier: "quick", isRepeated: false },
    { name: "io/again", tier: "quick", isRepeated: true },
    { name: "repo/rules", tier: "ci", isRepeated: false },
    { name: "new-folder/a", tier: "ci", isRepeated: false },
    { name: "system/slow", tier: "long", isRepeated: true },
  ].map((file) => ({ ...file, traits: [] }));
  const included = (run: string) => namesIn(planOf(run, examples, 2).suites);
  assert.deepEqual(included("quick"), ["core/once", "io/again"]);
  assert.deepEqual(included("check"), ["core/once", "io/again", "repo/rules"]);
  assert.deepEqual(included("ci"), ["io/again", "new-folder/a", "repo/rules"]);
});

test("a long run includes every file once with all cases, and unit tests on the oldest Node", () => {
  const withAllCases = whole.suites.filter(({ scope }) => scope === "long");
  assert.deepEqual(namesIn(withAllCases), files.map(({ name }) => name).sort());
  assert.equal(whole.suites.filter(({ node }) => node !== undefined).length, 1);
});

for (const count of [1, 2, 3, 8, 17, 60])
  test(`${count} parts of a long run are disjoint, and together are the whole`, () => {
    assert.deepEqual(partsOf(whole, count).flatMap(contentsOf).sort(), contentsOf(whole));
  });

test("parts do not depend on the number of processors", () => {
  const elsewhere = partsOf(planOf("long", files, 64), 5);
  assert.deepEqual(elsewhere.map(contentsOf), partsOf(whole, 5).map(contentsOf));
});

test("parts are balanced by duration, and share the failure loop", () => {
  const parts = (slowest: string) =>
    partsOf(whole, 4, (name: string) => (name === slowest ? 1e6 : 1));
  const [first] = parts("sim/seeds");
  assert.deepEqual(namesIn(first?.suites ?? []), ["sim/seeds"]);
  const slices = parts("walk/failure-loop").map(({ suites }) =>
    suites.flatMap((suite) => suite.slices ?? []),
  );
  assert.deepEqual(
    slices.map(({ length }) => length),
    [4, 4, 4, 4],
  );
});

test("a part is written I/N", () => {
  assert.deepEqual(parsePart("2/8"), { index: 2, count: 8 });
  for (const text of ["", "1", "0/2", "3/2", "1/0", "1/2/3", "a/b", "1.5/2", "1/1000"])
    assert.throws(() => parsePart(text), /--part takes I\/N/);
});
