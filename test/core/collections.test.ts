import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../..", import.meta.url));

/** Matches class fields and module constants that are initialised with a collection. */
const collections = [
  /^ {2}(?:readonly |static )*(#?\w+)(?:: [^=\n]*)? = (?:new (?:Map|Set|WeakMap|WeakSet|Overlay)\b|\[\];)/gm,
  /^(?:export )?const (\w+)(?:: [^=\n]*)? = new (?:Map|Set|WeakMap|WeakSet)\b/gm,
];

function inSources(): Set<string> {
  const found = new Set<string>();
  const src = join(root, "src");
  for (const file of readdirSync(src, { recursive: true, encoding: "utf8" })) {
    // The command line ends with its command, so its collections need no row.
    if (!file.endsWith(".ts") || file.startsWith("cli/")) continue;
    const text = readFileSync(join(src, file), "utf8");
    for (const form of collections)
      for (const [, name] of text.matchAll(form)) found.add(`${file} ${name}`);
  }
  return found;
}

test("docs/protocol/collections.md has the bound of each collection in src, and no others", () => {
  const page = readFileSync(join(root, "docs/protocol/collections.md"), "utf8");
  const rows = [...page.matchAll(/^\| `([^`]+)` `([^`]+)` \| (.+) \|$/gm)];
  const documented = new Set(rows.map(([, file, name]) => `${file} ${name}`));
  assert.equal(documented.size, rows.length, "each collection has one row");
  const found = inSources();
  assert.ok(found.size > 120, `only ${found.size} collections were found`);
  assert.deepEqual(
    [...found].filter((each) => !documented.has(each)),
    [],
    "collections without a row",
  );
  for (const [, file = "", name = ""] of rows) {
    const text = readFileSync(join(root, "src", file), "utf8");
    assert.ok(text.includes(name), `${file} has no ${name} any more`);
  }
});
