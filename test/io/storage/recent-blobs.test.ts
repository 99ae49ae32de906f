// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { RecentBlobs } from "../../../src/io/storage/recent-blobs.ts";

const digestOf = (i: number) => sha256(Buffer.from(`${i}`));

test("the cache bounds its memory, and evicts the least recently used blob", () => {
  const recent = new RecentBlobs(100_000, 50_000);
  for (let i = 0; i < 1000; i++) recent.set(digestOf(i), Buffer.alloc(100, i));
  let kept = 0;
  for (let i = 0; i < 1000; i++) if (recent.get(digestOf(i)) !== undefined) kept++;
  assert.ok(kept > 100 && kept <= 100_000 / 612, `${kept} blobs of a hundred bytes each`);
  assert.equal(recent.get(digestOf(0)), undefined);
  assert.deepEqual(Buffer.from(recent.get(digestOf(999)) ?? []), Buffer.alloc(100, 999));
  recent.set(digestOf(2000), Buffer.alloc(50_001));
  assert.equal(recent.get(digestOf(2000)), undefined, "too large to be cached");
  recent.delete(digestOf(999));
  recent.delete(digestOf(999));
  assert.equal(recent.get(digestOf(999)), undefined);
});

test("caching a small view does not keep its large buffer alive", () => {
  const recent = new RecentBlobs();
  const buffer = Buffer.alloc(1 << 20, 7);
  recent.set(digestOf(1), buffer.subarray(5, 105));
  assert.equal(recent.get(digestOf(1))?.buffer.byteLength, 100);
  const whole = new Uint8Array(1000);
  recent.set(digestOf(2), whole);
  assert.equal(recent.get(digestOf(2)), whole, "a blob with a buffer of its own is not copied");
});
