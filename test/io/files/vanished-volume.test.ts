// Tier: quick
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, renameSync, rmdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { listIfPresent, nodeFiles, openGuard, PinnedPath } from "../../../src/io/files/index.ts";
import { openRecordLog, openStateStore } from "../../../src/io/storage/index.ts";

test("a file is not absent if the directory that a host has opened is gone", async () => {
  const data = mkdtempSync(join(tmpdir(), "smalti-pinned-"));
  const files = new PinnedPath(data).guard(nodeFiles);
  assert.deepEqual(await listIfPresent(join(data, "snapshots"), files), []);
  rmdirSync(data);
  await assert.rejects(listIfPresent(join(data, "snapshots"), files), {
    code: "STORAGE_WRITE_FAILED",
  });
});

test("a path is not absent if no directory above it can be listed", async () => {
  const readdir = () => Promise.reject({ code: "ENOENT" });
  await assert.rejects(listIfPresent("/a/b", { readdir }), { code: "ENOENT" });
});

const byte = new Uint8Array(1);
const openLog = (directory: string) =>
  openRecordLog({ directory, durable: { segment: 0, offset: 0 } });
const writes = {
  "a record": async (directory: string) => {
    const log = await openLog(directory);
    log.append(1, byte);
    return { file: log, finish: () => log.sync() };
  },
  "the erasure of a segment": async (directory: string) => {
    const log = await openLog(directory);
    log.append(1, byte);
    await log.seal();
    return { file: log, finish: () => log.empty(0) };
  },
  "the guard": async (directory: string) => {
    const { guard, row } = await openGuard(join(directory, "guard"));
    return { file: guard, finish: () => guard.write(row) };
  },
  "an entry of the state": async (directory: string) => {
    const state = await openStateStore(directory);
    state.write([["a", byte]]);
    return { file: state, finish: () => state.flushed() };
  },
};

for (const [what, begin] of Object.entries(writes))
  for (const accident of ["deleted", "moved", "copied and linked", "moved and linked"])
    test(`${what} is durable only if a restart finds it: its directory is ${accident}`, async (t) => {
      const data = mkdtempSync(join(tmpdir(), "smalti-pinned-"));
      const other = `${data}.other`;
      const { file, finish } = await begin(data);
      t.after(async () => {
        await file.close();
        for (const path of [data, other]) rmSync(path, { recursive: true, force: true });
      });
      if (accident.startsWith("copied")) cpSync(data, other, { recursive: true });
      if (accident.startsWith("moved")) renameSync(data, other);
      else rmSync(data, { recursive: true });
      if (accident.endsWith("linked")) symlinkSync(other, data);
      if (accident === "moved and linked") await finish();
      else await assert.rejects(finish(), /moved, replaced or unmounted/);
    });
