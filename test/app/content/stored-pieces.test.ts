// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { StoredPieces } from "../../../src/app/host/content/stored-pieces.ts";
import type { Digest } from "../../../src/core/base/index.ts";

test("offers look up a stored blob once in ten seconds, and in slices", async (t) => {
  let [nowMs, lookups, storedBelow] = [1, 0, 4000];
  t.mock.method(performance, "now", () => nowMs);
  const pieces = Array.from({ length: 5000 }, (_, i) => ({ digest: `${i}` as Digest, size: 1 }));
  const has = (digest: Digest): boolean => ++lookups > 0 && Number(digest) < storedBelow;
  const stored = new StoredPieces(pieces, { has });
  const count = async () => (await stored.scan()).filter(Boolean).length;
  const concurrent = Promise.all([count(), count()]);
  assert.ok(lookups <= 512);
  assert.deepEqual([await concurrent, lookups], [[4000, 4000], 5000]);
  storedBelow = 4500;
  assert.deepEqual([await count(), lookups], [4500, 6000]);
  [storedBelow, nowMs] = [10, 10_001];
  assert.equal(await count(), 10);
});
