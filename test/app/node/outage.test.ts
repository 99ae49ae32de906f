// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { outageRule } from "../../../src/app/host/node/outage.ts";

for (const [isWriter, failed, rounds, waits] of [
  [true, "a", 0, false],
  [true, "ax", 0, false],
  [true, "ab", 1000, true],
  [false, "ab", 0, false],
  [false, "abcx", 6, true],
  [false, "abcx", 7, false],
] as const)
  test(`a ${isWriter ? "writer" : "reader"} waits for ${failed} after ${rounds} rounds: ${waits}`, () => {
    const hosts = { writers: [..."abc"], tolerated: 1, sources: () => [..."abcx"] };
    const isOutage = outageRule({ ...hosts, isWriter, log: { warn: () => undefined } });
    assert.equal(isOutage([...failed], rounds), waits);
  });
