import assert from "node:assert/strict";
import { mkdtempSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { listIfPresent, nodeFiles, PinnedPath } from "../../../src/io/files/index.ts";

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
