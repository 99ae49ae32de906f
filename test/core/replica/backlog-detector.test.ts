// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { BacklogDetector } from "../../../src/core/replica/backlog-detector.ts";

test("a host is backlogged while a batch waits behind the one that it executes", () => {
  const detector = new BacklogDetector();
  assert.equal(detector.poll({ backlog: 1, isBusy: true, executed: 0 }, 0), false);
  assert.equal(detector.poll({ backlog: 2, isBusy: true, executed: 0 }, 60_000), true);
  assert.equal(detector.wakeAtMs, Number.POSITIVE_INFINITY);
});

test("a missing change list counts for one second, and each further list again", () => {
  const detector = new BacklogDetector();
  const waiting = { backlog: 5, isBusy: false, executed: 0 };
  assert.equal(detector.poll(waiting, 500), true);
  assert.equal(detector.wakeAtMs, 1500);
  assert.equal(detector.poll(waiting, 1500), false);
  assert.equal(detector.wakeAtMs, Number.POSITIVE_INFINITY);
  assert.equal(detector.poll({ ...waiting, executed: 1 }, 9000), true);
});
