import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** All TypeScript below some directories, as [path, text]. */
function sources(...directories: readonly string[]): (readonly [string, string])[] {
  return directories.flatMap((directory) =>
    readdirSync(join(root, directory), { recursive: true })
      .map(String)
      .filter((name) => name.endsWith(".ts"))
      .map(
        (name) =>
          [join(directory, name), readFileSync(join(root, directory, name), "utf8")] as const,
      ),
  );
}

test("each step of an update in ARCHITECTURE.md names an existing file and function", () => {
  const page = readFileSync(join(root, "ARCHITECTURE.md"), "utf8");
  const hops = [...page.matchAll(/^\| (\d+) \| `([^`]+)` \| `([^`]+)` \|/gm)];
  assert.deepEqual(
    hops.map(([, nth]) => Number(nth)),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
  );
  for (const [, , file = "", name = ""] of hops) {
    const text = readFileSync(join(root, "src", file), "utf8");
    const escaped = name.replace("*", "\\*");
    const isThere = new RegExp(
      `(function\\*? ${escaped}|^  (async )?\\*?${escaped})(<[^>]*>)?\\(`,
      "m",
    );
    assert.match(text, isThere, `${name} in ${file}`);
  }
});

test("every section, pitfall and invariant that the code cites exists in the documents", () => {
  const page = (name: string): string => readFileSync(join(root, "docs", name), "utf8");
  const [dag, pitfalls, invariants] = [
    "spec/dag.md",
    "internals/pitfalls.md",
    "internals/invariants.md",
  ].map(page);
  const cited = { sections: 0, pitfalls: 0, invariants: 0 };
  for (const [path, text] of sources("src", "sim")) {
    for (const [, from, to] of text.matchAll(/(?:dag\.md`?|\() ?§§?(\d+)(?:–(\d+))?/g)) {
      cited.sections++;
      for (const n of [from, to ?? from])
        assert.match(dag ?? "", new RegExp(`^## §${n} `, "m"), path);
    }
    for (const [, list = ""] of text.matchAll(/pitfalls? ((?:\d+[a-f]?(?:, )?)+)/g))
      for (const n of list.split(", ").filter((one) => one !== "")) {
        cited.pitfalls++;
        assert.match(pitfalls ?? "", new RegExp(`^\\| ${n} \\|`, "m"), `pitfall ${n} in ${path}`);
      }
    for (const [, n] of text.matchAll(/"(I\d+)"/g)) {
      cited.invariants++;
      assert.match(
        invariants ?? "",
        new RegExp(`^\\| ([^|]*, )?${n}[ ,|]`, "m"),
        `${n} in ${path}`,
      );
    }
  }
  assert.ok(
    cited.sections > 20 && cited.pitfalls > 10 && cited.invariants > 20,
    JSON.stringify(cited),
  );
});

test("files that the documents name exist", () => {
  for (const page of ["CONTRIBUTING.md", "docs/spec/dag.md", "docs/internals/pitfalls.md"]) {
    const text = readFileSync(join(root, page), "utf8");
    for (const [, path = ""] of text.matchAll(
      /`((?:core|io|app|sim|test|docs|src)\/[\w./-]+\.(?:ts|md))`/g,
    )) {
      const tried = [path, join("src", path)].map((one) => join(root, one));
      assert.ok(
        tried.some((one) => existsSync(one)),
        `${path} in ${page}`,
      );
    }
  }
});

/** What to look at, beside the results of the tests. No number of lines or assertions makes code good. */
test("report: the longest files, and how many assertions the core has for each function", (t) => {
  const lengths = sources("src", "sim", "testing")
    .map(([path, text]) => [path, text.split("\n").length] as const)
    .sort(([, a], [, b]) => b - a);
  for (const [path, lines] of lengths.slice(0, 5)) t.diagnostic(`${path}: ${lines} lines`);
  const { functions, assertions } = assertionsIn(sources("src/core"));
  assert.ok(functions > 500 && assertions > 0);
  t.diagnostic(`core: ${(assertions / functions).toFixed(2)} assertions a function`);
});

/** Retired words. Each thing has one name, so that a search finds all of it (docs/glossary.md). */
const retired = [
  /\bgap[- ]?fillers?\b/i,
  /\bsafe[- ]?return\b/i,
  /\bcatch[- ]?up\b/i,
  /\bcommit[- ]sync\b/i,
  /\bmessage acceptance\b(?! algorithm|, opinions)/i,
];

test("retired words are gone from comments, messages and documents", () => {
  const pages = readdirSync(join(root, "docs"), { recursive: true })
    .map(String)
    .filter((name) => name.endsWith(".md") && !name.startsWith("decisions"))
    .map((name) => [join("docs", name), readFileSync(join(root, "docs", name), "utf8")] as const);
  for (const [path, text] of [...sources("src", "sim", "testing"), ...pages]) {
    if (path.endsWith("glossary.md")) continue;
    for (const word of retired) assert.doesNotMatch(text, word, path);
  }
});

test("hosts and clients check the types in JSON from other hosts", () => {
  const [reader, index] = ["src/app/shared/http/request.ts", "src/app/shared/http/index.ts"];
  for (const [path, text] of sources("src/app"))
    if (path !== reader && path !== index)
      assert.doesNotMatch(text, /\baskJson\b/, `${path}: ask with askFields`);
});

/** The exports of an `index.ts`, as [name, file]. */
function exportsOf(index: string): (readonly [string, string])[] {
  const text = readFileSync(join(root, index), "utf8");
  return [...text.matchAll(/export (?:type )?\{([^}]*)\} from "\.\/([^"]+)"/g)].flatMap(
    ([, names = "", file = ""]) =>
      names
        .split(",")
        .map((name) => name.replace("type ", "").trim())
        .filter((name) => name !== "")
        .map((name) => [name, join(index, "..", file)] as const),
  );
}

test("every export of a room's index.ts has a doc comment", () => {
  const indexes = sources("src").filter(([path]) => /^src\/.+\/index\.ts$/.test(path));
  assert.ok(indexes.length > 25);
  const undocumented: string[] = [];
  let count = 0;
  for (const [index] of indexes)
    for (const [name, file] of exportsOf(index)) {
      const lines = readFileSync(join(root, file), "utf8").split("\n");
      const is = new RegExp(`^export .*\\b(function\\*?|const|interface|type|class) ${name}\\b`);
      const at = lines.flatMap((line, i) => (is.test(line) ? [i] : []));
      count++;
      // An export from another room has its comment there.
      if (at.length === 0) continue;
      const hasComment = (i: number): boolean => {
        const before = lines.slice(0, i).filter((line) => !line.startsWith("//"));
        return before.at(-1)?.trim().endsWith("*/") === true;
      };
      if (!at.some(hasComment)) undocumented.push(`${file} ${name}`);
    }
  assert.ok(count > 400, `${count} exports`);
  assert.deepEqual(undocumented, []);
});

test("every pitfall names a test that exists", () => {
  const pitfalls = readFileSync(join(root, "docs/internals/pitfalls.md"), "utf8");
  const rows = [...pitfalls.matchAll(/^\| (\d+[a-z]?) \|.*\| `(test\/[^`]+)`, "([^"]+)" \|$/gm)];
  assert.equal(rows.length, [...pitfalls.matchAll(/^\| \d/gm)].length, "each row names its test");
  for (const [, n, file = "", name = ""] of rows) {
    const text = readFileSync(join(root, file), "utf8").replaceAll(/\s+/g, " ");
    assert.ok(text.includes(name), `pitfall ${n}: ${name} in ${file}`);
  }
});

/** Counts functions of several statements, and assertions. */
function assertionsIn(files: readonly (readonly [string, string])[]): {
  readonly functions: number;
  readonly assertions: number;
} {
  let [functions, assertions] = [0, 0];
  const isFunction = (node: ts.Node): boolean =>
    (ts.isFunctionDeclaration(node) ||
      ts.isMethodDeclaration(node) ||
      ts.isConstructorDeclaration(node) ||
      ts.isAccessor(node)) &&
    (node.body?.statements.length ?? 0) > 1;
  const count = (node: ts.Node): void => {
    if (isFunction(node)) functions++;
    if (ts.isCallExpression(node) && ts.isIdentifier(node.expression))
      assertions += Number(/^(assert|defined|unreachable)$/.test(node.expression.text));
    ts.forEachChild(node, count);
  };
  for (const [path, text] of files) count(ts.createSourceFile(path, text, ts.ScriptTarget.Latest));
  return { functions, assertions };
}
