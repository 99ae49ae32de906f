// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { witnessNotes } from "../../src/cli/trees/publish-report.ts";

test("a writer that changes its reason at every poll gets one line for each verdict", () => {
  const lines: string[] = [];
  const tell = witnessNotes((line) => void lines.push(line));
  for (const state of ["looking", "refused", "seen"] as const)
    for (const detail of ["a", "b"]) tell([{ writer: "w", state, detail }]);
  assert.deepEqual(lines, ["w: refused: a", "w: seen: a"]);
});
