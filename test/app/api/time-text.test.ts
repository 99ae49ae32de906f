// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { parsePin, parseTime } from "../../../src/app/shared/api/index.ts";

const ms = Date.UTC(2027, 0, 5, 14);

test("times are read as RFC 3339 and date write them", () => {
  for (const text of [
    "2027-01-05T14:00Z",
    "2027-01-05t14:00:00z",
    "2027-01-05 15:00:00+01:00",
    "2027-01-05T10:30:00,000000000-0330",
    "2027-01-05 14:00 UTC",
    "2027-01-05T13:59:60Z",
    "Tue Jan  5 14:00:00 UTC 2027",
    "Tue Jan  5 03:00:00 PM CET 2027",
    "Wed 06 Jan 2027 12:00:00 AM AEST",
    "Tue  5 Jan 11:00:00 -03 2027",
    "Tue, 05 Jan 2027 09:00:00 -0500",
    `@${ms / 1000}`,
  ])
    assert.equal(parseTime(text), ms, text);
  assert.equal(parseTime("2027-01-05T14:00:00.25Z"), ms + 250);
});

test("a time that does not exist, or has no zone, is refused", () => {
  for (const text of [
    "2027-01-05T14:00",
    "2027-02-30T14:00Z",
    "2027-01-05T25:00Z",
    "2027-01-05T14:60Z",
    "2027-01-05T14:00+24:00",
    "2027-01-05 02:00 PM",
    "2027-01-05 14:00 AM UTC",
    "5 Foo 2027 14:00 UTC",
    "3600",
  ])
    assert.equal(parseTime(text), undefined, text);
});

test("a time in a URL may have an offset, and is otherwise in UTC", () => {
  for (const text of ["2027-01-05T14:00", "2027-01-05T15:00:00.000+01:00"])
    assert.deepEqual(parsePin(text), { kind: "time", tsMs: ms });
  assert.deepEqual(parsePin("2027-01-05"), { kind: "time", tsMs: Date.UTC(2027, 0, 5) });
});
