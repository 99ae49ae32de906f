// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { missingLine } from "../support/clients/shown-output.ts";

const printed = `published t at height 7: 2 added, 12 kB in 0.3 s\nother\nkey  ${"ab".repeat(32)}\n`;

test("a page may shorten its output, and show other heights, sizes, times and keys", () => {
  const shown = ["published t at height 3: 2 added, 900 B in 1.1 s", "…", "key f7b9…"];
  assert.equal(missingLine(shown, printed), undefined);
});

test("a page may not show other words, counts or orders", () => {
  for (const shown of [
    ["published t at height 7: 3 added, …"],
    ["published t"],
    ["key …", "other"],
  ])
    assert.equal(missingLine(shown, printed), shown.at(-1));
});
