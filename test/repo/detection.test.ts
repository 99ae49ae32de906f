// Tier: quick
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";

const { href } = new URL("../../../scripts/detection.mjs", import.meta.url);
const { detector } = await import(href);

const work = mkdtempSync(join(tmpdir(), "smalti-detection-"));
after(() => rmSync(work, { recursive: true }));

/** Returns a function that runs a check, which is the program `clean` without the bug and `planted` with it. */
function builds(programs: { clean: string; planted: string }, graceMs?: number) {
  const directory = mkdtempSync(join(work, "builds-"));
  for (const [name, program] of Object.entries(programs)) {
    mkdirSync(join(directory, name));
    writeFileSync(join(directory, name, "check.cjs"), program);
  }
  const [clean, planted] = [join(directory, "clean"), join(directory, "planted")];
  const failureOf = detector({ clean, planted, graceMs });
  const failureIn = (line: string) => (line.startsWith("not ok") ? line : undefined);
  return {
    directory,
    detect: () => failureOf({ name: "the check", args: ["check.cjs"], failureIn }),
  };
}

const passes = 'console.log("ok");';
const fails = 'console.log("not ok");';
const hangs = "setInterval(() => {}, 1000);";

test("a planted bug is detected by the first failure, a crash or a hang", async () => {
  assert.equal(await builds({ clean: passes, planted: fails + hangs }).detect(), "not ok");
  const crashes = "process.stdout.end(() => process.exit(3));";
  assert.equal(await builds({ clean: passes, planted: crashes }).detect(), "ends with status 3");
  assert.match(await builds({ clean: passes, planted: hangs }, 0).detect(), /^hangs/);
});

test("a check that fails without the bug detects nothing", async () => {
  await assert.rejects(
    builds({ clean: fails, planted: fails }).detect(),
    /the check fails without a bug: not ok/,
  );
});

test("a check runs once without a bug, and a bug that it passes survives", async () => {
  const logs = (name: string) => `require("node:fs").appendFileSync("../runs", "${name} ");`;
  const { directory, detect } = builds({ clean: logs("clean"), planted: logs("planted") });
  assert.deepEqual([await detect(), await detect()], [undefined, undefined]);
  assert.equal(readFileSync(join(directory, "runs"), "utf8"), "clean planted planted ");
});
