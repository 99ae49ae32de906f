// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import type { DiskUse } from "../../../src/app/host/monitor/index.ts";
import { diskSymptoms } from "../../../src/app/host/node/symptoms.ts";

test("a low disk names the writer that has ordered much", () => {
  const disk = { isLow: true, freeBytes: 1e9, daysLeft: undefined } as DiskUse;
  const evidence = (bytes: number) =>
    diskSymptoms(disk, { writer: "w3", bytes }, false).map((one) => one.evidence);
  assert.deepEqual(evidence(1e6), ["its disk is running out of space"]);
  assert.match(`${evidence(5e9)}`, /; since the host started, w3 has ordered 4.7 GiB of messages$/);
});
