// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { exploreLatency, exploreOutage } from "../../../sim/index.ts";
import { isLong, tierFor } from "../../support/scope.ts";

for (const [writers, first, seeds] of [
  [4, 45, 15],
  [7, 1, 4],
] as const)
  test(
    `faulty writers among ${writers} delay a submission by little more than one timeout`,
    tierFor(writers),
    async () => {
      for (let seed = first; seed < first + (isLong ? 10 : 1) * seeds; seed++) {
        const { medianMs, slowestMs } = await exploreLatency(seed, writers);
        assert.ok(
          medianMs < 1600 && slowestMs < 3000,
          `seed ${seed}: ${medianMs}, ${slowestMs} ms`,
        );
      }
    },
  );

for (const [writers, f, seeds] of [
  [4, 1, 8],
  [7, 2, 3],
] as const)
  for (const outageMs of [10_000, 300_000])
    test(
      `after ${outageMs} ms without a quorum of ${writers}, each faulty leader costs no more than that, or 32 s`,
      tierFor(writers),
      async () => {
        for (let seed = 1; seed <= (isLong ? 10 : 1) * seeds; seed++) {
          const afterMs = await exploreOutage(seed, writers, outageMs);
          assert.ok(afterMs < f * Math.min(outageMs, 32_000) + 4000, `seed ${seed}: ${afterMs} ms`);
        }
      },
    );
