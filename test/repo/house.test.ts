// Tier: ci
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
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

/** All pages of the manual, as [path, text]. */
function pages(): (readonly [string, string])[] {
  return [...readdirSync(root), ...entriesBelow("docs")]
    .filter((path) => path.endsWith(".md"))
    .map((path) => [path, readFileSync(join(root, path), "utf8")] as const);
}

/** Paths of all files and directories below a directory. */
function entriesBelow(directory: string): string[] {
  return readdirSync(join(root, directory), { recursive: true, encoding: "utf8" }).map((name) =>
    join(directory, name),
  );
}

test("each step of an update in ARCHITECTURE.md names an existing file and function", () => {
  const page = readFileSync(join(root, "ARCHITECTURE.md"), "utf8");
  const steps = [...page.matchAll(/^\| (\d+) \| `([^`]+)` \| `([^`]+)` \|/gm)];
  assert.deepEqual(
    steps.map(([, nth]) => Number(nth)),
    [1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
  );
  for (const [, , file = "", name = ""] of steps) {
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
      for (const n of list.split(", ").filter((item) => item !== "")) {
        cited.pitfalls++;
        assert.match(pitfalls ?? "", new RegExp(`^\\| ${n} \\|`, "m"), `pitfall ${n} in ${path}`);
      }
    for (const [, n] of text.matchAll(/"(I\d+)"/g)) {
      cited.invariants++;
      assert.match(invariants ?? "", new RegExp(`^\\| \`${n}\` `, "m"), `${n} in ${path}`);
    }
  }
  assert.ok(
    cited.sections > 20 && cited.pitfalls > 10 && cited.invariants > 20,
    JSON.stringify(cited),
  );
});

test("the source files and modules that the manual names exist", () => {
  const entries = ["src", "sim", "testing", "test", "bench", "scripts", "docs"].flatMap(
    entriesBelow,
  );
  const exists = (path: string): boolean =>
    existsSync(join(root, path)) || entries.some((entry) => entry.endsWith(`/${path}`));
  // A TypeScript file, with or without directories, or any path that begins with a layer or a top directory.
  const names =
    /`([\w./-]*\w\.ts|(?:core|io|app|cli|page|src|sim|testing|test|bench|scripts|docs)\/[\w./-]*\w)\/?`/g;
  const named = pages().flatMap(([page, text]) =>
    [...text.matchAll(names)].map(([, path = ""]) => ({ page, path })),
  );
  assert.ok(named.length > 100, `${named.length} names`);
  const missing = named.filter(({ path }) => !exists(path));
  assert.deepEqual(
    missing.map(({ page, path }) => `${page}: ${path}`),
    [],
  );
});

/** Retired words. Each thing has one name, so that a search finds all of it (docs/glossary.md). */
const retired = [
  /\bgap[- ]?fillers?\b/i,
  /\bsafe[- ]?return\b/i,
  /\bcommit[- ]sync\b/i,
  /\bmessage acceptance\b(?! algorithm|, opinions)/i,
];

test("retired words are gone from comments, messages and documents", () => {
  const manual = pages().filter(([path]) => /^docs\/(?!decisions|glossary)/.test(path));
  for (const [path, text] of [...sources("src", "sim", "testing"), ...manual]) {
    for (const word of retired) assert.doesNotMatch(text, word, path);
  }
});

test("retired phrases are gone from src", () => {
  const found = sources("src").flatMap(([path, text]) => {
    // A phrase can continue on the next line of a comment.
    const unwrapped = text.replaceAll(/\s*\n\s*(?:\*|\/\/)?\s*/g, " ");
    const phrases = unwrapped.match(/\bfor ever\b|\bsomething else than\b/gi) ?? [];
    return phrases.map((phrase) => `${path}: ${phrase}`);
  });
  assert.deepEqual(found, []);
});

let parsed: readonly ts.SourceFile[] | undefined;

/** Returns `path:line: text` for each syntax node in src that matches. */
function findInSource(matches: (node: ts.Node) => boolean): string[] {
  const found: string[] = [];
  parsed ??= sources("src").map(([path, text]) =>
    ts.createSourceFile(path, text, ts.ScriptTarget.Latest),
  );
  for (const file of parsed) {
    const visit = (node: ts.Node): void => {
      if (matches(node)) {
        const { line } = file.getLineAndCharacterOfPosition(node.getStart(file));
        found.push(`${file.fileName}:${line + 1}: ${node.getText(file).slice(0, 40)}`);
      }
      ts.forEachChild(node, visit);
    };
    visit(file);
  }
  return found;
}

/** Retired as any word of an identifier. Use service, task, borrowed, misbehaviour and timeout. */
const retiredWords = /^(?:desks?|errands?|lent|misdeeds?|patience)$/i;
/** Retired as whole identifiers. */
const retiredNames = new Set(["goOn", "Here", "Served", "Avoided", "Asking", "Asked"]);
/** Options and JSON fields that users depend on (test/core/surface.txt). */
const publicNames = new Set([
  "patience",
  "patienceMs",
  "patienceS",
  "witnessPatienceMs",
  "misdeeds",
]);

test("retired identifiers are gone from src", () => {
  const found = findInSource((node) => {
    if (!ts.isMemberName(node) || publicNames.has(node.text)) return false;
    const name = node.text.replace("#", "");
    const words = name.split(/(?<=[a-z])(?=[A-Z])|(?=[A-Z][a-z])|[\d_]+/);
    return retiredNames.has(name) || words.some((word) => retiredWords.test(word));
  });
  assert.deepEqual(found, []);
});

test("src never calls the method of Node that leaks a peer's certificate chain", () => {
  const callers = sources("src").filter(([, text]) => text.includes(".getPeerX509Certificate("));
  assert.deepEqual(
    callers.map(([path]) => path),
    [],
  );
});

test("no parameter in src is named `of`", () => {
  const found = findInSource(
    (node) => ts.isParameter(node) && ts.isIdentifier(node.name) && node.name.text === "of",
  );
  assert.deepEqual(found, []);
});

test("src spreads no object literal", () => {
  const found = findInSource(
    (node) => ts.isSpreadAssignment(node) && ts.isObjectLiteralExpression(node.expression),
  );
  assert.deepEqual(found, []);
});

/** The `index.ts` of every module, at any depth, as [path, text]. */
function moduleIndexes(): (readonly [string, string])[] {
  const indexes = sources("src").filter(([path]) => /^src\/.+\/index\.ts$/.test(path));
  assert.ok(indexes.length > 40, `${indexes.length} modules`);
  return indexes;
}

test("every module's index.ts opens with a comment", () => {
  // A comment directly above a declaration describes only that declaration.
  const opening =
    /^\/\*\*(?:(?!\*\/)[\s\S])*\w(?:(?!\*\/)[\s\S])*\*\/\n(?:\n|import |export (?:type )?\{)/;
  const undescribed = moduleIndexes().filter(([, text]) => !opening.test(text));
  assert.deepEqual(
    undescribed.map(([path]) => dirname(path)),
    [],
  );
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

test("every export of a module's index.ts has a doc comment", () => {
  const undocumented: string[] = [];
  let count = 0;
  for (const [index] of moduleIndexes())
    for (const [name, file] of exportsOf(index)) {
      const lines = readFileSync(join(root, file), "utf8").split("\n");
      const is = new RegExp(`^export .*\\b(function\\*?|const|interface|type|class) ${name}\\b`);
      const at = lines.flatMap((line, i) => (is.test(line) ? [i] : []));
      count++;
      // An export from another module has its comment there.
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

test("only transcripts, encoders and frozen rules see an element as it was sent", () => {
  const users = sources("src/core").flatMap(([path, text]) =>
    /\bsentBytes\(/.test(text) || /\(sentBytes\)/.test(text)
      ? [path.slice("src/core/".length)]
      : [],
  );
  assert.deepEqual(users.sort(), [
    "crypto/group.ts",
    "mirror/embargo/embargo-state.ts",
    "mirror/embargo/embargo-terms.ts",
    "mirror/embargo/share-message.ts",
    "mirror/threshold/attempt.ts",
    "mirror/threshold/key-records.ts",
    "mirror/threshold/key-sessions.ts",
    "mirror/threshold/key-state.ts",
    "mirror/threshold/messages.ts",
    "mirror/threshold/threshold-keys.ts",
    "secret/feldman-vss.ts",
    "secret/frost.ts",
    "secret/pedpop.ts",
    "secret/pvss.ts",
  ]);
});

test("the commands of administrators leave it to the library how many servers must agree", () => {
  const asking = [...sources("src/cli/members", "src/cli/threshold-keys")].filter(([, text]) =>
    /\brequest(Quorum|Any)\b/.test(text),
  );
  assert.deepEqual(
    asking.map(([path]) => path),
    [],
  );
});
