// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { ResendSchedule } from "../../../src/app/host/signing/resend-schedule.ts";

test("a message that execution keeps ignoring is resent ever less often, and a new one at once", () => {
  const schedule = new ResendSchedule();
  const pending = new Map([["ignored", 1]]);
  const sentAtS = [];
  for (let second = 0; second < 3600; second++)
    if (schedule.due(pending, second * 1000).length > 0) sentAtS.push(second);
  assert.deepEqual(sentAtS.slice(0, 8), [0, 2, 4, 6, 8, 10, 14, 22]);
  assert.equal(sentAtS.length, 18);
  assert.deepEqual(schedule.due(new Map([...pending, ["new", 2]]), 3_600_000), [["new", 2]]);
});
