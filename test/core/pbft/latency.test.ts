// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { exploreLatency } from "../../../sim/index.ts";
import { isLong } from "../../support/scope.ts";

for (const [writers, first, seeds] of [
  [4, 45, 15],
  [7, 1, 4],
] as const)
  test(`faulty writers among ${writers} delay a submission by little more than one timeout`, async () => {
    for (let seed = first; seed < first + (isLong ? 10 : 1) * seeds; seed++) {
      const { medianMs, slowestMs } = await exploreLatency(seed, writers);
      assert.ok(medianMs < 1600 && slowestMs < 3000, `seed ${seed}: ${medianMs}, ${slowestMs} ms`);
    }
  });
