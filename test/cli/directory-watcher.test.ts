// Tier: quick
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { DirectoryWatcher } from "../../src/app/client/watch/directory-watcher.ts";
import { until } from "../support/until.ts";

/** Shell commands, one after the other in one directory, and the paths that each must report. */
const steps: readonly (readonly [command: string, paths: string])[] = [
  ["echo 2 >a/b/f", "a/b/f"],
  ["touch . a a/b x.tmp g", "g"],
  ["mkdir -p n/m && touch n/m/f", "n n/m/f"],
  ["echo 3 >n/m/f", "n/m/f"],
  ["mv a z", "a z z/b/f"],
  ["echo 4 >z/b/f", "z/b/f"],
  ["mv z ../away && mkdir z", "all"],
  ["touch ../away/b/f z/new", "z/new"],
  ["touch z/.smaltiignore", "all"],
  ["touch \"$(printf 'x\\377')\"", "all"],
  ["seq 5000 | xargs touch", "all"],
  ["ln -sfn away ../current", "all"],
  ["rm b/f", "b/f"],
];

test("a watcher reports the paths that changed, or all if events cannot tell", async (t) => {
  const work = mkdtempSync(join(tmpdir(), "smalti-watch-"));
  const root = join(work, "current");
  const watcher = new DirectoryWatcher(root, () => (path) => path.endsWith(".tmp"));
  t.after(() => {
    watcher.close();
    execFileSync("rm", ["-r", work]);
  });
  execFileSync("sh", ["-c", "mkdir -p 1/a/b && touch 1/a/b/f && ln -s 1 current"], { cwd: work });
  await watcher.restart();
  watcher.take();
  for (const [command, expected] of steps) {
    execFileSync("sh", ["-c", command], { cwd: root });
    await until(() => watcher.poll(), 10_000, `${command} is noticed`);
    const paths = watcher.take();
    assert.equal(paths === "all" ? paths : [...paths].sort().join(" "), expected, command);
  }
});
