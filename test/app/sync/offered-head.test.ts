// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { isHeadNewTo } from "../../../src/app/host/sync/offered-head.ts";
import { Height } from "../../../src/core/base/index.ts";

const root = new Uint8Array(32);
const due = { size: 20, root, height: Height(3), commit: 50 };

test("a checkpoint is new only to followers that can get the commit that made it", () => {
  const news = (certified: number, commit: number, size = 10): boolean =>
    isHeadNewTo({ head: { due }, certified, leaseS: 7 }, { commit, size, leaseS: 7 });
  assert.equal(news(49, 49), false, "its commit is not certified yet");
  assert.equal(news(50, 49), true, "the answer includes the commit");
  assert.equal(news(49, 50), true, "the follower has the commit from another source");
  assert.equal(news(50, 50, 20), false, "the follower has this checkpoint");
});

test("a renewed lease is new to followers that have the checkpoint", () => {
  const news = (leaseS: number): boolean =>
    isHeadNewTo({ head: { due }, certified: 50, leaseS }, { commit: 50, size: 20, leaseS: 7 });
  assert.deepEqual([news(7), news(8)], [false, true]);
  const none = { head: undefined, certified: 0, leaseS: 0 };
  assert.equal(isHeadNewTo(none, { commit: 0, size: 0, leaseS: 0 }), false);
});
