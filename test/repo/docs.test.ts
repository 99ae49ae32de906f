// Tier: quick
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { limits } from "../../src/core/base/index.ts";
import { outcomeCodesForDocs } from "../support/mirror/outcomes.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));

function sources(directory: string): string[] {
  return readdirSync(join(root, directory)).flatMap((name) => {
    const path = join(directory, name);
    if (statSync(join(root, path)).isDirectory()) return sources(path);
    return name.endsWith(".ts") && !name.endsWith(".test.ts")
      ? [readFileSync(join(root, path), "utf8")]
      : [];
  });
}

/** Words in capitals that are not error codes. */
const others = new Set([
  "EAI_AGAIN",
  "MDB_BAD_TXN",
  "SOURCE_DATE_EPOCH",
  "SMALTI_HOME",
  "SMALTI_GENESIS",
  "SMALTI_GPG_KEY",
  "NODE_OPTIONS",
  "NODE_TLS_REJECT_UNAUTHORIZED",
  "SMALTI_KEY",
  "SMALTI_MIRROR_TREES",
  "SMALTI_STATE",
  "XDG_STATE_HOME",
  "NO_COLOR",
  "AWS_SESSION_TOKEN",
  "HTTPS_PROXY",
  "ALL_PROXY",
  "NO_PROXY",
]);
/** Codes of one word. They look like any other word in capitals. */
const single = [
  "CONFLICT",
  "SILENT",
  "BUSY",
  "STOPPED",
  "INCOMPLETE",
  "USAGE",
  "DUPLICATE",
  "INTERNAL",
  "MALFORMED",
  "EXPIRED",
  "REFUSED",
  "REFOUNDED",
  "STALE",
  "FORK",
  "INCONSISTENT",
  "UNPROVEN",
  "SOURCE",
  "UNSIGNABLE",
];
/** Codes that the documentation lists as a family. */
const families = /^RULE_A\d$/;

test("docs/reference/errors.md lists exactly the codes in the sources", () => {
  const text = sources("src").join("\n");
  const inSources = new Set(single);
  for (const [, code] of text.matchAll(/"([A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+)"/g)) {
    if (code !== undefined && !others.has(code)) inSources.add(code);
  }
  const doc = readFileSync(join(root, "docs/reference/errors.md"), "utf8");
  const inDoc = new Set(
    [...doc.matchAll(/`([A-Z][A-Z0-9_]+)`/g)]
      .map(([, code]) => code ?? "")
      .filter((code) => !families.test(code)),
  );
  assert.deepEqual(
    [...inSources].filter((code) => !inDoc.has(code)),
    [],
    "undocumented",
  );
  assert.deepEqual(
    [...inDoc].filter((code) => !inSources.has(code)),
    [],
    "documented, but not in the sources",
  );
  for (const outcome of outcomeCodesForDocs) {
    if (outcome !== "published")
      assert.ok(inDoc.has(outcome.toUpperCase().replaceAll("-", "_")), outcome);
  }
});

/** Builds the page from the object and the comments in its source. */
function limitsPage(): string {
  const source = readFileSync(join(root, "src/core/base/limits.ts"), "utf8");
  const comments = new Map<string, string>();
  for (const [, comment, name] of source.matchAll(/\/\*\* (.+?) \*\/\n {2}(\w+):/g)) {
    if (comment !== undefined && name !== undefined) comments.set(name, comment);
  }
  const rows = Object.entries(limits).map(([name, value]) => {
    const comment = comments.get(name);
    assert.ok(comment, `the limit ${name} has a doc comment`);
    return `| \`${name}\` | ${value.toLocaleString("en-US")} | ${comment} |`;
  });
  return `# Limits\n\nThe bounds that modules share or that other hosts and clients can notice, from \`src/core/base/limits.ts\` (written by \`UPDATE=1 npm run check\`).\n\n| limit | value | what it bounds, and what happens at the bound |\n|---|---|---|\n${rows.join("\n")}\n`;
}

test("docs/reference/limits.md matches the limits in the sources", () => {
  const path = join(root, "docs/reference/limits.md");
  const page = limitsPage();
  if (process.env["UPDATE"] === "1") writeFileSync(path, page);
  assert.equal(readFileSync(path, "utf8"), page);
});

test("docs/spec/wire.md describes every message", () => {
  const page = readFileSync(join(root, "docs/spec/wire.md"), "utf8");
  // Other sections have arrays that begin with the same numbers.
  const sections = page
    .split(/^## /m)
    .filter((section) =>
      /^(Links between writers|PBFT|Pipelined PBFT and the collector)\n/.test(section),
    );
  const documented = [...sections.join("").matchAll(/`\[(\d+)[,\]]/g)].map(([, code]) =>
    Number(code),
  );
  const files = [
    "src/core/dag/messages.ts",
    "src/core/pbft/messages.ts",
    "src/core/pipelined-pbft/messages.ts",
    "src/core/replica/messages.ts",
    "src/core/broadcast/relay-messages.ts",
  ];
  const codes = files.flatMap((file) => {
    const [, table = ""] =
      /const codes = \{([^}]+)\}/.exec(readFileSync(join(root, file), "utf8")) ?? [];
    return [...table.matchAll(/: (0x[\da-f]+|\d+)\b/g)].map(([, code]) => Number(code));
  });
  assert.equal(codes.length, 40);
  assert.equal(
    new Set(codes).size,
    codes.length - 1,
    "only the two forms of PBFT share a code, for records",
  );
  assert.deepEqual(new Set(documented), new Set(codes));
});

const read = (page: string): string => readFileSync(join(root, page), "utf8");
const manual = readdirSync(join(root, "docs"), { recursive: true, encoding: "utf8" })
  .filter((name) => name.endsWith(".md"))
  .map((name) => join("docs", name));

function linksOf(page: string) {
  return [...read(page).matchAll(/\]\((?!https?:)([^)#]*)#?([^)]*)\)/g)].map(
    ([, file, anchor]) => ({
      target: file ? join(page, "..", file) : page,
      anchor,
    }),
  );
}

function anchorsOf(page: string) {
  return (read(page).match(/(?<=^#+ ).*/gm) ?? []).map((heading) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\d _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}

test("links between documents point to existing files and headings", () => {
  const top = readdirSync(root).filter((name) => name.endsWith(".md"));
  const broken = [...top, "bench/README.md", ...manual].flatMap((page) =>
    linksOf(page)
      .filter(
        ({ target, anchor }) =>
          !existsSync(join(root, target)) || (anchor && !anchorsOf(target).includes(anchor)),
      )
      .map(({ target, anchor }) => `${page} → ${target}#${anchor}`),
  );
  assert.deepEqual(broken, []);
});

test("the table of contents links to every page", () => {
  const links = ["docs/README.md", "docs/decisions/README.md"].flatMap(linksOf);
  const unlisted = manual.filter((page) => !links.some(({ target }) => target === page));
  assert.deepEqual(unlisted, ["docs/README.md"]);
});

test("every test that docs/internals/liveness.md cites exists", () => {
  const page = readFileSync(join(root, "docs/internals/liveness.md"), "utf8");
  const cited = [...page.matchAll(/`(test\/[\w/-]+\.test\.ts)`(?:, "([^"]+)")?/g)];
  assert.ok(cited.length >= 15, "the page cites tests");
  for (const [, file = "", name] of cited) {
    const source = readFileSync(join(root, file), "utf8");
    if (name !== undefined) assert.ok(source.includes(name), `${file} has a test "${name}"`);
  }
});

test("every error has a code: src never throws a bare Error", () => {
  const bare = sources("src").flatMap((text) => [...text.matchAll(/new Error\(/g)]);
  assert.equal(bare.length, 0);
});

test("the README, the threat model and the page on liveness give one account of liveness", () => {
  const pages = ["README.md", "SECURITY.md", "docs/internals/liveness.md"];
  const accounts = pages.map(
    (page) => /With `pbft`, the default.* stall all updates\./.exec(read(page))?.[0],
  );
  assert.deepEqual(
    accounts,
    pages.map(() => accounts[0] ?? "an account"),
  );
});

test("the page of each experimental feature says that it is", () => {
  const rows = [
    ...read("docs/maturity.md").matchAll(/^\|[^|]*\]\(([^)#]+)[^|]*\| experimental \|/gm),
  ];
  assert.ok(rows.length > 0);
  for (const [, page = ""] of rows) assert.match(read(`docs/${page}`), /\[experimental\]/, page);
});

test("ARCHITECTURE.md marks each module as needed or optional, once", () => {
  const [section = ""] = /## A minimal mirror.*?(?=\n## )/s.exec(read("ARCHITECTURE.md")) ?? [];
  const modules = ["core", "io", "page", "app/shared", "app/client", "app/host"].flatMap((layer) =>
    readdirSync(join(root, "src", layer), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => `${layer}/${name}`),
  );
  assert.deepEqual(section.match(/(?<=`)\w+\/[\w/-]+(?=`)/g)?.sort(), modules.sort());
});
