// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { claimedOverlap } from "../../../src/app/shared/delta/overlap.ts";
import { Digest, limits } from "../../../src/core/base/index.ts";

const chunk = limits.blobChunkBytes;
const local = { digest: Digest("aa".repeat(32)), size: 10 * chunk };

for (const [claim, change, isUsed] of [
  ["that covers the local blob", {}, true],
  ["with another blob", { digest: Digest("bb".repeat(32)) }, false],
  ["that is longer than the local blob", { suffix: 5 * chunk + 1 }, false],
  ["that leaves out more than two chunks", { suffix: 3 * chunk - 1 }, false],
] as const)
  test(`a claimed overlap ${claim} is ${isUsed ? "used" : "ignored"}`, () => {
    const overlap = { prefix: 5 * chunk, suffix: 5 * chunk };
    const splice = { digest: local.digest, ...overlap, ...change };
    const sums = { size: 11 * chunk, splice } as never;
    assert.deepEqual(claimedOverlap(sums, local), isUsed ? overlap : undefined);
  });
