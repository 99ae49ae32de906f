import assert from "node:assert/strict";
import { test } from "node:test";
import type { Digest } from "../../src/core/base/index.ts";
import { encode, read } from "../../src/core/codec/index.ts";
import {
  changeRecordShape,
  emptyMembership,
  membershipShape,
  membershipValue,
} from "../../src/core/committee/index.ts";

/** Reads the proposal of a rule whose parameters are a list of so many numbers that JSON writes longer. */
function ruleWith(numbers: number) {
  const change = [4, [1, 0, 0, 0], ["dag", `[${Array(numbers).fill("1e20")}]`]];
  const record = [new Uint8Array(32), new Uint8Array(16), 1, change];
  return read(encode(record), changeRecordShape, "change");
}

test("the state can hold the longest parameters that an administrator can propose", () => {
  const longest = ruleWith(819);
  assert.ok(longest.ok && !ruleWith(820).ok);
  const planned = [{ id: "0".repeat(64) as Digest, change: longest.value.change }];
  const stored = encode(membershipValue({ ...emptyMembership, planned }));
  const again = read(stored, membershipShape, "membership");
  assert.deepEqual(again.ok ? again.value.planned : again.error, planned);
});
