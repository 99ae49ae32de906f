// Tier: quick
import assert from "node:assert/strict";
import {
  closeSync,
  mkdtempSync,
  openSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { UnfinishedFiles } from "../../../src/app/client/watch/index.ts";
import { onLinux } from "../../support/scope.ts";

function watch(t: TestContext, followsLinks: boolean) {
  const directory = mkdtempSync(join(tmpdir(), "smalti-unfinished-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const options = {
    directory,
    followsLinks,
    quietMs: 1000,
    ownPaths: [],
    rules: [],
    warn: () => undefined,
  };
  const laterMs = Date.now() + 600_000;
  t.mock.method(Date, "now", () => laterMs);
  return { files: new UnfinishedFiles(options), at: (name: string) => join(directory, name) };
}

test("a file that changed during a long scan is unfinished", async (t) => {
  const { files, at } = watch(t, false);
  writeFileSync(at("a"), "");
  assert.deepEqual(await files.among(["a"], statSync(at("a")).ctimeMs - 5000), ["a"]);
  assert.deepEqual(await files.among(["a"]), []);
});

for (const [name, followsLinks] of [
  ["link", true],
  [".smaltiignore", false],
] as const)
  test(
    `the open target of ${name} is unfinished, and only an ordinary file is postponed`,
    onLinux,
    async (t) => {
      const { files, at } = watch(t, followsLinks);
      const fd = openSync(at("target"), "w");
      symlinkSync("target", at(name));
      assert.deepEqual(await files.among([name]), [name]);
      files.postpone([name]);
      assert.equal(files.defers(name), name === "link");
      closeSync(fd);
      assert.deepEqual(await files.among([name]), []);
    },
  );
