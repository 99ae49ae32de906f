// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 as zlibCrc32 } from "node:zlib";
import { BlockingBudget } from "../../../src/io/storage/blocking-budget.ts";
import { crc32 } from "../../../src/io/storage/crc32.ts";
import { bytesOf } from "../../support/storage/blob-rules.ts";

test("the checksum equals zlib's at any length, offset and start value", () => {
  const bytes = bytesOf(1, 300_000);
  for (const length of [1, 2047, 2048, 4097, 262_144])
    for (const before of [0, 1, 2 ** 31, 2 ** 32 - 1]) {
      const part = bytes.subarray(before % 7, (before % 7) + length);
      assert.equal(crc32(part, before), zlibCrc32(part, before));
    }
});

test("cached reads always run at once, and slow ones for a fiftieth of the time", () => {
  function blockedMs(readMs: number): number {
    let [now, blocked] = [0, 0];
    const budget = new BlockingBudget(() => now);
    for (; now < 100_000; now += 0.25)
      budget.attempt(() => {
        now += readMs;
        blocked += readMs;
      });
    return blocked;
  }
  assert.deepEqual([0.25, 10].map(blockedMs), [50_000, 2010]);
});
