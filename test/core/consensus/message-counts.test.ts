// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { collector, isPbftMessage } from "../../../src/core/pipelined-pbft/index.ts";
import { ConformanceNet } from "../../../testing/conformance/index.ts";
import { pipelinedPbft as pbft } from "../../support/consensus/pipelined.ts";
import { tier } from "../../support/scope.ts";

/** Frames of the algorithm for one decision without faults. The payload is sent to all, apart from the votes. */
const formulas = {
  pbft: (n: number): number => n - 1 + (n - 1) + (n - 1) ** 2 + n * (n - 1),
  collector: (n: number): number => n - 1 + 5 * (n - 1),
} as const;

for (const algorithm of [pbft, collector])
  for (const n of [4, 7, 10, 13])
    test(
      `${algorithm.name}, n = ${n}: a decision has the expected message count`,
      n <= 7 ? {} : tier("ci"),
      async () => {
        const faults = { n, f: (n - 1) / 3, c: 0, k: 0 };
        const net = new ConformanceNet({ algorithm, parameters: {}, faults }, n);
        await net.boot();
        await net.run(2000);
        let frames = 0;
        net.isLost = (_from, _to, frame) => {
          if (isPbftMessage(frame)) frames++;
          return false;
        };
        net.writers[0]?.submit(1, "one");
        await net.run(3000);
        for (const { accepted } of net.writers) assert.equal(accepted.length, 1);
        assert.equal(frames, formulas[algorithm.name as keyof typeof formulas](n));
        if (algorithm === collector) assert.ok(frames <= 6 * n);
      },
    );
