// Tier: quick
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { listIfPresent, lockDirectory } from "../../../src/io/files/index.ts";

const files = new URL("../../../src/io/files/index.js", import.meta.url);

test("a directory stays locked until its process is killed, under any name", async (t) => {
  const top = await mkdtemp(join(tmpdir(), "smalti-lock-"));
  t.after(() => rm(top, { recursive: true }));
  const script = `const { lockDirectory } = await import(${JSON.stringify(files)});
    globalThis.lock = await lockDirectory(process.argv[1]); console.log("locked"); process.stdin.resume();`;
  const holder = spawn(process.execPath, ["--input-type=module", "-e", script, join(top, "data")]);
  t.after(() => holder.kill());
  await once(holder.stdout, "data");
  await symlink("data", join(top, "link"));
  assert.equal(await lockDirectory(join(top, "link")), undefined);
  holder.kill("SIGKILL");
  await once(holder, "exit");
  const lock = await lockDirectory(join(top, "link"));
  assert.equal(lock?.isEnforced, true);
  await lock.release();
});

test("a link to an absent volume is not an absent directory", async (t) => {
  const top = await mkdtemp(join(tmpdir(), "smalti-absent-"));
  t.after(() => rm(top, { recursive: true }));
  await symlink("volume", join(top, "link"));
  assert.deepEqual(await listIfPresent(join(top, "none", "below")), []);
  for (const path of ["link", "link/below"])
    await assert.rejects(listIfPresent(join(top, path)), { code: "ENOENT" });
});
