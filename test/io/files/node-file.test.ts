// Tier: ci
import assert from "node:assert/strict";
import fs from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, test } from "node:test";
import { nodeFiles } from "../../../src/io/files/index.ts";
import type { OpenFile } from "../../../src/io/ports/index.ts";

const { constants, fdatasyncSync } = fs;

describe("syncing a log or guard file", () => {
  let directory: string;
  let file: OpenFile;
  let directSyncs: number;
  /** How long a sync takes, by a clock that only syncs advance. */
  let diskMs: number;
  let nowMs: number;
  let now: () => number;

  beforeEach(async () => {
    [directSyncs, diskMs, nowMs] = [0, 0, 0];
    // While this file loads, a test of another one may have mocked the clock.
    now = performance.now;
    performance.now = () => nowMs;
    fs.fdatasyncSync = (fd) => {
      directSyncs++;
      nowMs += diskMs;
      fdatasyncSync(fd);
    };
    syncBuiltinESMExports();
    directory = await mkdtemp(join(tmpdir(), "smalti-file-"));
    file = await nodeFiles.open(join(directory, "log"), constants.O_RDWR | constants.O_CREAT);
  });
  afterEach(async () => {
    performance.now = now;
    fs.fdatasyncSync = fdatasyncSync;
    syncBuiltinESMExports();
    await file.close();
    await rm(directory, { recursive: true, force: true });
  });

  async function record(at: number, bytes = 100): Promise<void> {
    const { bytesWritten } = await file.writev([Buffer.alloc(bytes, 1)], at);
    assert.equal(bytesWritten, bytes);
    await file.datasync();
  }

  test("few bytes are synced directly, many in the thread pool", async () => {
    for (let i = 0; i < 5; i++) await record(100 * i);
    assert.equal(directSyncs, 5);
    await record(500, 100_000);
    assert.equal(directSyncs, 5);
    assert.equal((await readFile(join(directory, "log"))).length, 100_500);
  });

  test("a slow disk is synced in the thread pool, and directly now and then", async () => {
    diskMs = 50;
    for (let i = 0; i < 20; i++) await record(100 * i);
    assert.equal(directSyncs, 1, "one slow sync is enough to switch");
    diskMs = 0;
    for (let i = 20; i < 1100; i++) await file.datasync();
    assert.ok(directSyncs > 2, `direct syncs after the disk recovered: ${directSyncs}`);
  });
});
