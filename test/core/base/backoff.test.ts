// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { Backoff } from "../../../src/core/base/index.ts";

test("delays double from the first one, and stay at the maximum", () => {
  const backoff = new Backoff({ firstMs: 100, maxMs: 500 });
  const delays = Array.from({ length: 5 }, () => backoff.next());
  assert.deepEqual(delays, [100, 200, 400, 500, 500]);
});

test("the nth delay since the last reset is min(firstMs × 2^n, maxMs)", async () => {
  const calls = fc.array(fc.constantFrom("next", "next", "next", "reset"), {
    maxLength: 60,
    size: "max",
  });
  await fc.assert(
    fc.property(fc.nat(1000), fc.nat(10_000), calls, (firstMs, spanMs, sequence) => {
      const maxMs = firstMs + spanMs;
      const backoff = new Backoff({ firstMs, maxMs });
      let attempts = 0;
      for (const call of sequence) {
        if (call === "reset") {
          backoff.reset();
          attempts = 0;
        } else assert.equal(backoff.next(), Math.min(firstMs * 2 ** attempts++, maxMs));
      }
    }),
  );
});
