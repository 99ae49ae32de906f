// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const read = (path: string): string =>
  readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");

test("the bundle of get, cat and ls stays small enough to audit", () => {
  const listed = read("dist/smalti/run-reading.sources.txt").trim().split("\n");
  const sources = listed.filter((path) => path.startsWith("src/"));
  const forbidden =
    /\/participant\.ts$|^src\/core\/replica\/|^src\/app\/client\/publish\/|^src\/app\/host\/(?!config\/version\.ts$)/;
  assert.deepEqual(
    sources.filter((path) => forbidden.test(path)),
    [],
  );
  const lines = sources.reduce((sum, path) => sum + read(path).split("\n").length, 0);
  assert.ok(lines <= 35_000, `${lines} lines`);
  const [, files, packages] =
    /about (\d+) source files and (\d+) packages/.exec(read("SECURITY.md")) ?? [];
  assert.ok(Math.abs(sources.length - Number(files)) <= 10, `${sources.length} files`);
  assert.equal(listed.length - sources.length, Number(packages));
});
