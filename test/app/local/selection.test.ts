// Tier: ci
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { runInNewContext } from "node:vm";
import { excludedBy, type FilterRule, Selection } from "../../../src/app/client/local/index.ts";
import { inherited } from "../../../src/app/client/local/select/filter-rules.ts";
import { listFiles, writeFiles } from "../../support/local-files.ts";
import { isQuick } from "../../support/scope.ts";
import { needing, needTools } from "../../support/tools.ts";

const top = mkdtempSync(join(tmpdir(), "smalti-selection-"));
after(() => rmSync(top, { recursive: true }));

const names = [
  "z",
  "az",
  "A.o",
  "x.o",
  ".h",
  "...",
  "[ab]",
  "(a|b)",
  "{a,b}",
  "a b",
  "a\\b",
  "*",
  "]",
  "-",
  "#c",
  "!d",
  "7",
];
const directories = ["", "a/", "a/b/", "a/b/a/", "b/", "b/a/b/", "d.o/"];
const paths = [...directories.flatMap((prefix) => names.map((name) => prefix + name)), "d.o/a"];
const patterns =
  String.raw`a /a a/ /a/ a/b /a/b b/z *.o *.o/ /* /*/z */z a/* a/** a/*** /a/b/*** a**z a/**/z **/z **/b/ /**/z ** * */
? ?? a?z [ab] \[ab] [!a-y] [^z] []] [a-] [[:digit:]] [[:upper:]].o a[/]z (a|b)* {a,b} a\b a\\b* \* .* ... **.o b/*/b`.split(
    /\s/,
  );

/** Lists of patterns that differ for every index. */
const mixed = (count: number, length: number): string[][] =>
  Array.from({ length: count }, (_, i) =>
    Array.from(
      { length },
      (_unused, k) => patterns[(i * (2 * k + 7) + k * k + k * (i >> 4)) % patterns.length] ?? "",
    ),
  );

test("filter rules select the files that rsync selects", needing("rsync"), () => {
  needTools("rsync");
  const source = writeFiles(join(top, "rsync"), [...paths, "é", "a/é.o"]);
  symlinkSync("../a", join(source, "d.o/b"));
  const lists = [...[...patterns, "é*", "a b"].map((pattern) => [pattern]), ...mixed(25, 3)];
  for (const list of lists.filter((_, i) => !isQuick || i % 4 === 0)) {
    const rules = list.map(
      (pattern, i): FilterRule => ({
        action: i === list.length - 1 ? "exclude" : "include",
        pattern,
      }),
    );
    const flags = rules.map(({ action, pattern }) => `--${action}=${pattern}`);
    const printed = execFileSync("rsync", [
      "-rln8",
      "--out-format=%n",
      ...flags,
      `${source}/`,
      mkdtempSync(`${top}/to`),
    ]);
    const expected = String(printed)
      .split("\n")
      .filter((line) => /[^/]$/.test(line));
    const excludes = excludedBy(rules);
    assert.deepEqual(
      listFiles(source).filter((path) => !excludes(path, false)),
      expected.sort(),
      flags.join(" "),
    );
  }
});

test("no pattern takes exponential time", () => {
  const [long, deep] = ["a".repeat(200), "a/".repeat(100)];
  const check = (): void => {
    for (const [part, path] of [
      ["*a", long],
      ["**a", long],
      ["**/a", deep],
    ] as const) {
      const excludes = excludedBy([{ action: "exclude", pattern: `${part.repeat(20)}**b*c` }]);
      assert.deepEqual([excludes(`b${path}c`, false), excludes(`${path}bc`, false)], [false, true]);
    }
    const ignores = (rule: string, path: string): boolean =>
      new Selection(writeFiles(join(top, "costly"), { ".smaltiignore": rule }), {
        usesIgnores: true,
      }).excludes(path, false);
    assert.ok(!ignores(`${"*a".repeat(20)}*b`, long));
    assert.ok(ignores(`${"**/a/".repeat(3)}b`, "a/x/a/a/b"));
    assert.throws(() => ignores(`x\n${"**/a/".repeat(20)}b`, `${deep}c`), /line 2 .* too slow/);
  };
  // A test's own timeout cannot interrupt a regular expression.
  runInNewContext("check()", { check }, { timeout: 60_000 });
});

test("a walk does not test a directory again for each subdirectory", () => {
  const tested: string[] = [];
  const excludes = inherited((path) => tested.push(path) < 0);
  for (const path of ["a/b/f", "a/c/f", "a/f"]) excludes(path, false);
  assert.deepEqual(tested, ["a", "a/b", "a/b/f", "a/c", "a/c/f", "a/f"]);
});

test("a malformed pattern is refused", () => {
  for (const pattern of ["a[", "[]", "[!]", "*\\", "[[:constructor:]]", "[[:alpha:]"])
    assert.throws(() => excludedBy([{ action: "exclude", pattern }]), { code: "USAGE" }, pattern);
});

test(".smaltiignore selects the files that git selects", needing("git"), () => {
  needTools("git");
  const source = writeFiles(join(top, "git"), paths);
  execFileSync("git", ["init", "-q", source]);
  const cases = [
    ...[
      ...patterns,
      "#c",
      "\\#c",
      "\\!d",
      "z  ",
      "\uFEFFz\r\naz\r\n",
      "a.O",
      "*\n!*/\n!z",
      "a\n!a/z",
    ].map((text) => [text, ""]),
    ["b/\n*.o", "!b/"],
    ...mixed(isQuick ? 20 : 200, 4).map(([a, b, c, d]) => [`${a}\n!${b}`, `${c}\n!${d}`]),
  ];
  const differing = cases.filter(([outer = "", inner = ""]) => {
    writeFiles(source, { ".smaltiignore": outer, "a/.smaltiignore": inner });
    const printed = execFileSync("git", [
      "-C",
      source,
      "ls-files",
      "-zo",
      "--exclude-per-directory=.smaltiignore",
    ]);
    const { excludes } = new Selection(source, { usesIgnores: true });
    const selected = listFiles(source).filter((path) => !excludes(path, false));
    return selected.join() !== String(printed).split("\0").slice(0, -1).sort().join();
  });
  assert.deepEqual(differing, []);
});

test("only a rule that spells out a default name includes it", () => {
  const excludes = (pattern: string, path: string): boolean =>
    new Selection(top, { usesIgnores: true, rules: [{ action: "include", pattern }] }).excludes(
      path,
      false,
    );
  assert.ok(
    excludes("*/", "a/.git/HEAD") &&
      excludes("/.git", "a/.git/HEAD") &&
      excludes(".git", "lost+found/1"),
  );
  assert.ok(
    !excludes(".git", "a/.git/HEAD") &&
      !excludes(".git/***", ".git/HEAD") &&
      !excludes("x", "a.git/HEAD"),
  );
});

test("a link that cannot be followed is an error, unless it is excluded", () => {
  const source = writeFiles(join(top, "links"), ["a/f", "b/f"]);
  for (const [path, target] of Object.entries({
    "a/b": "../b",
    "b/a": "../a",
    up: "..",
    broken: "none",
    self: "self",
  }))
    symlinkSync(target, join(source, path));
  const selection = new Selection(source, { followsLinks: true });
  assert.ok(selection.stat("a/b")?.isDirectory());
  for (const path of ["a/b/a", "up", "broken", "self"]) {
    assert.throws(() => selection.stat(path), /--copy-links cannot copy it/);
    const rules = [{ action: "exclude", pattern: path }] as const;
    assert.equal(new Selection(source, { followsLinks: true, rules }).stat(path), undefined);
  }
});
