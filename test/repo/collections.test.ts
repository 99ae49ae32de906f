// Tier: ci
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const src = fileURLToPath(new URL("../../../src", import.meta.url));

/** Collections whose type does not limit their size, unlike `BoundedMap`, `BoundedSet` and `LRUCache`. */
const unbounded = /^(new (Map|Set|WeakMap|WeakSet|Overlay)\b|\[\]$)/;

/** The class fields and module variables that start as such a collection, each with its doc comment. */
function collectionsIn(file: string): { readonly name: string; readonly comment: string }[] {
  const text = readFileSync(join(src, file), "utf8");
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
  const declarations = source.statements.flatMap<ts.PropertyDeclaration | ts.VariableDeclaration>(
    (node) => {
      if (ts.isClassDeclaration(node)) return node.members.filter(ts.isPropertyDeclaration);
      if (!ts.isVariableStatement(node)) return [];
      return node.declarationList.declarations.filter(
        ({ initializer }) => initializer !== undefined && ts.isNewExpression(initializer),
      );
    },
  );
  return declarations
    .filter(({ initializer }) => unbounded.test(initializer?.getText() ?? ""))
    .map((node) => ({
      name: `${file} ${node.name.getText()}`,
      comment: ts.getJSDocCommentsAndTags(node).at(-1)?.getText() ?? "",
    }));
}

test("every long-lived collection has a bound in its type or in its doc comment", () => {
  const collections = readdirSync(src, { recursive: true, encoding: "utf8" })
    // A command's collections end with its process.
    .filter((file) => file.endsWith(".ts") && !file.startsWith("cli/"))
    .flatMap(collectionsIn);
  assert.ok(collections.length > 120, `only ${collections.length} collections were found`);
  const missing = collections.filter(({ comment }) => !/\bBound:/.test(comment));
  assert.deepEqual(
    missing.map(({ name }) => name),
    [],
    'use BoundedMap or BoundedSet, or write "Bound: …" in the doc comment',
  );
});
