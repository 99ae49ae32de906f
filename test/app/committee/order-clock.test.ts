// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { OrderClock } from "../../../src/app/host/committee/time/order-clock.ts";

test("the time of the order follows its commits, not a wrong date", () => {
  const { now } = Date;
  const real = performance.now;
  let elapsedMs = 0;
  performance.now = () => elapsedMs;
  Date.now = () => 9_999_999;
  try {
    const clock = new OrderClock(1000);
    assert.equal(clock.read(1000), 9_999_999, "nothing was ordered since the start");
    assert.equal(clock.read(5000), 5000);
    elapsedMs = 700;
    assert.equal(clock.read(5000), 5700, "a quiet network");
    assert.equal(clock.read(5600), 5600);
  } finally {
    Date.now = now;
    performance.now = real;
  }
});
