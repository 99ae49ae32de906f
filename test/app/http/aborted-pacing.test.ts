// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { RateLimiter } from "../../../src/app/shared/http/rate-limiter.ts";

test("aborted transfers end without waiting, and take no turn from the others", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => 0);
  const limiter = new RateLimiter(1000);
  const counts = { passed: 0, aborted: 0 };
  const controllers = Array.from({ length: 100 }, () => new AbortController());
  for (const { signal } of controllers)
    limiter
      .pace([new Uint8Array(50)], signal)
      .next()
      .then(
        () => counts.passed++,
        () => counts.aborted++,
      );
  await setImmediate();
  for (const controller of controllers.slice(2, -1)) controller.abort();
  await setImmediate();
  assert.deepEqual(counts, { passed: 1, aborted: 97 });
  for (const ms of [50, 100]) {
    t.mock.timers.tick(ms);
    await setImmediate();
  }
  assert.deepEqual(counts, { passed: 3, aborted: 97 });
});
