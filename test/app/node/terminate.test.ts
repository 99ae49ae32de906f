// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { terminateHost } from "../../../src/app/host/node/terminate.ts";
import { writeJoin } from "../../../src/app/host/store/epochs/join-file.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { nodeFiles } from "../../../src/io/files/index.ts";
import type { FileSystem } from "../../../src/io/ports/index.ts";
import { DiskReserve } from "../../../src/io/storage/index.ts";
import { retryingFiles } from "../../../src/io/storage/retrying-files.ts";

const noSpace = (): Promise<never> =>
  Promise.reject(Object.assign(new Error("no space"), { code: "ENOSPC" }));

/** Records a split on a faulty disk of a host that is stopping. Returns what happens to the host. */
async function outcomeOf(t: TestContext, faults: Partial<FileSystem>): Promise<string[]> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-terminate-"));
  t.after(() => rm(directory, { recursive: true }));
  const reserve = new DiskReserve(directory, assert.ifError);
  await reserve.stop();
  const files = retryingFiles({ ...nodeFiles, ...faults }, (write) =>
    reserve.retryWhileFull(write),
  );
  const digest = sha256(Buffer.alloc(0));
  const seen: string[] = [];
  const host = {
    store: { markFailed: async () => void seen.push("marked") },
    fatal: () => void seen.push("fatal"),
  };
  await writeJoin(files, [directory], { group: digest, size: 1, plan: digest }).catch((error) =>
    terminateHost(error, host),
  );
  return seen;
}

test("a write that the stop cancels on a full disk does not keep the writer from signing", async (t) => {
  assert.deepEqual(await outcomeOf(t, { open: noSpace }), ["fatal"]);
});

test("a sync that fails on a full disk does, since it may have dropped data", async (t) => {
  assert.deepEqual(await outcomeOf(t, { syncDirectory: noSpace }), ["marked", "fatal"]);
});
