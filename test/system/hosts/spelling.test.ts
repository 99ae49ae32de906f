// Tier: ci
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { needTools, runTool } from "../../support/tools.ts";

test("no word is misspelt, in the documents or in the code", async () => {
  needTools("codespell");
  const cwd = fileURLToPath(new URL("../../../..", import.meta.url));
  const places = ["src", "sim", "testing", "test", "bench", "scripts", "docs"];
  const pages = readdirSync(cwd).filter((name) => name.endsWith(".md"));
  const { stdout, code } = await runTool("codespell", [...places, ...pages], { cwd });
  assert.equal(code, 0, stdout);
});
