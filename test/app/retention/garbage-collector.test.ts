import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GarbageCollector } from "../../../src/app/host/retention/garbage-collector.ts";
import { createMetrics } from "../../../src/app/host/telemetry/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";

test("a collection requested during a dry run really removes the blobs", async (t) => {
  const directory = await mkdtemp(join(tmpdir(), "smalti-gc-"));
  const state = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), state);
  t.after(async () => {
    await blobs.close();
    await state.close();
    await rm(directory, { recursive: true });
  });
  const bytes = Buffer.from("no height names this");
  const digest = sha256(bytes);
  await blobs.putSmall([{ digest, bytes }]);
  const empty = { log: { size: 0 }, pending: new Map(), commit: { index: 0 }, height: 0 };
  const parts = {
    store: { recoveredUntil: 0, blobs },
    metrics: createMetrics(),
    log: { info: () => undefined },
    heads: { servedHeight: 1 },
    role: { state: empty },
    archive: { height: () => undefined },
    content: { height: 1, retainer: { setRetained: () => undefined } },
    fetcher: { fetchAvailable: async () => 0 },
    config: { retain: { heights: "1", daily: 0, monthly: 0 } },
  } as never;
  const collector = new GarbageCollector(parts, undefined);
  const [dry, again, real] = await Promise.all([
    collector.run({ isDry: true }),
    collector.run({ isDry: true }),
    collector.run(),
  ]);
  assert.equal(dry, again, "concurrent dry runs share one run");
  assert.equal(dry.removed, 1);
  assert.equal(real.removed, 1);
  assert.equal(blobs.has(digest), false);
  await collector.stop();
  await assert.rejects(collector.run(), { name: "AbortError" });
});
