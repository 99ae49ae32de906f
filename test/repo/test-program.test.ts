// Tier: quick
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

const { href } = new URL("../../../scripts/test-program.mjs", import.meta.url);
const { programFor } = await import(href);

const work = mkdtempSync(join(tmpdir(), "smalti-program-"));
after(() => rmSync(work, { recursive: true }));

/** Runs a test file that ends with some code. Returns whether the process has left its end mark. */
async function ends(code: string): Promise<boolean> {
  const directory = mkdtempSync(join(work, "run-"));
  const at = (name: string) => join(directory, name);
  writeFileSync(
    at("a.mjs"),
    `import { after, test } from "node:test"; test("a", () => {}); ${code}`,
  );
  writeFileSync(at("main.mjs"), programFor([at("a.mjs")], at("ended")));
  await once(spawn(process.execPath, [at("main.mjs")], { stdio: "ignore", env: {} }), "exit");
  return existsSync(at("ended"));
}

test("a test process leaves its end mark only if everything has run", async () => {
  const cases = {
    "": true,
    "await new Promise((done) => setTimeout(done, 50));": true,
    "await new Promise(() => {});": false,
    "after(() => new Promise(() => {}));": false,
    'test("b", () => process.exit(0));': false,
    "setTimeout(() => process.exit(0), 1000);": false,
  };
  const found = await Promise.all(Object.keys(cases).map(async (code) => [code, await ends(code)]));
  assert.deepEqual(Object.fromEntries(found), cases);
});
