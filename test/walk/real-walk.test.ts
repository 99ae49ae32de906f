// Tier: long
import assert from "node:assert/strict";
import { test } from "node:test";
import { isLong } from "../support/scope.ts";
import { past } from "./past.ts";
import { real } from "./real.ts";
import { report } from "./walk.ts";

test("a walk that once failed, on real processes, sockets and disks", async () => {
  for (const walk of past.slice(0, isLong ? 2 : 1))
    assert.equal(await report(walk, { ground: real }), undefined);
});
