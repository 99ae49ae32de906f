// Tier: quick
// The recordings reach only some limits. Hosts with different values would diverge, so a change needs a versioned rule.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { limits } from "../../../src/core/base/index.ts";

const file = new URL("../../../../test/core/mirror/released-limits.json", import.meta.url);

test("the limits that execution reads have the values of release 0.4.0", () => {
  const released = JSON.parse(readFileSync(file, "utf8"));
  assert.deepEqual(limits, { ...limits, ...released });
});
