// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { readPythonLock } from "../../../src/app/shared/import/pypi/pypi-lock.ts";
import { put } from "../../support/clients/ecosystem.ts";

test("each link to a requirements file includes the files beside that link", async (t) => {
  const work = await mkdtemp(join(tmpdir(), "smalti-includes-"));
  t.after(() => rm(work, { recursive: true }));
  await put(join(work, "all.txt"), "-r a/base.txt\n-r b/base.txt\n");
  await put(join(work, "base.txt"), "-r local.txt\n-r ../all.txt\n");
  for (const name of ["a", "b"]) {
    await put(join(work, name, "local.txt"), `${name}==1\n`);
    await symlink("../base.txt", join(work, name, "base.txt"));
  }
  const projects = await readPythonLock(join(work, "all.txt"), assert.fail);
  assert.deepEqual(
    projects.map(({ name }) => name),
    ["a", "b"],
  );
});
