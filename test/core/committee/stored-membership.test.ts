// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { encode, read } from "../../../src/core/codec/index.ts";
import {
  changeRecordShape,
  emptyMembership,
  membershipShape,
  membershipValue,
  nextEpoch,
} from "../../../src/core/committee/index.ts";
import { dagGenesisSettings } from "../../../src/core/dag/index.ts";
import { configuration, member, planned, present } from "../../support/mirror/committee-cast.ts";

/** Reads the proposal of a rule whose parameters are a list of so many numbers that JSON writes longer. */
function ruleWith(numbers: number) {
  const change = [4, [1, 0, 0, 0], ["dag", `[${Array(numbers).fill("1e20")}]`]];
  const record = [new Uint8Array(32), new Uint8Array(16), 1, change];
  return read(encode(record), changeRecordShape, "change");
}

test("the state can hold the longest parameters that an administrator can propose", () => {
  const longest = ruleWith(819);
  assert.ok(longest.ok && !ruleWith(820).ok);
  const state = planned(longest.value.change);
  const again = read(encode(membershipValue(state)), membershipShape, "membership");
  assert.deepEqual(again.ok ? again.value.planned : again.error, state.planned);
});

test("the next epoch has the parameters that it runs with, if it cannot hold the approved ones", () => {
  const alone = { ...configuration, ...dagGenesisSettings(1), members: [member("w0")] };
  const parametersAfter = (numbers: number): unknown => {
    const rule = ruleWith(numbers);
    assert.ok(rule.ok);
    const epoch = nextEpoch(planned(rule.value.change), { ...present, configuration: alone });
    assert.ok(epoch.ok);
    const stored = membershipValue({ ...emptyMembership, next: epoch.value.configuration });
    const again = read(encode(stored), membershipShape, "membership");
    return again.ok ? again.value.next?.consensus.parameters : again.error;
  };
  assert.deepEqual(parametersAfter(186), Array(186).fill(1e20), "as in earlier releases");
  for (const numbers of [187, 819])
    assert.deepEqual(parametersAfter(numbers), alone.consensus.parameters);
});
