import assert from "node:assert/strict";
import { test } from "node:test";
import { SimBlobStore } from "../../../sim/index.ts";
import { GarbageCollector } from "../../../src/app/host/retention/garbage-collector.ts";
import { bytesOf, digestOf } from "../../support/storage/blob-rules.ts";

async function removesNothing(of: { servedHeight: number; recoveredUntil: number }): Promise<void> {
  const blobs = new SimBlobStore();
  const bytes = bytesOf(1, 1000);
  await blobs.putSmall([{ digest: digestOf(bytes), bytes }]);
  const silent = (): void => undefined;
  const collector = new GarbageCollector(
    {
      config: { retain: { heights: "1", history: "all", daily: 0, monthly: 0, every_s: 3600 } },
      heads: { servedHeight: of.servedHeight },
      archive: { height: silent, leaf: silent },
      content: { height: 0, retainer: { setRetained: silent } },
      fetcher: { fetchAvailable: async () => 0 },
      role: { state: { log: { size: 0 }, pending: new Map(), height: 0, commit: { index: 5 } } },
      store: { blobs, recoveredUntil: of.recoveredUntil },
      metrics: { gcDeleted: { inc: silent }, gcSeconds: { set: silent } },
      log: { info: silent },
    } as never,
    undefined,
  );
  await assert.rejects(collector.run(), { code: "INCOMPLETE" });
  assert.equal(blobs.has(digestOf(bytes)), true);
}

test("a host without heights collects no garbage: it may have the last copies", () =>
  removesNothing({ servedHeight: 0, recoveredUntil: 0 }));

test("nor does one that still executes its log: later heights may name anything", () =>
  removesNothing({ servedHeight: 1, recoveredUntil: 6 }));
