// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { RestartRecords } from "../../../src/app/host/store/log/restart-records.ts";
import { limits } from "../../../src/core/base/index.ts";
import type { LogRecord } from "../../../src/core/consensus/index.ts";

const bytes = new Uint8Array(limits.commitBytesMax / 2);
const part = (place: number, digest: string): LogRecord => ({
  type: 1,
  bytes,
  name: { place, digest },
});

test("a restart keeps the parts of the first unexecuted batches, and those of recent failed rounds", () => {
  const restart = new RestartRecords({ isOnlyPart: ({ type }) => type === 1 }, 1);
  for (const index of [1, 2, 3, 4, 5]) {
    restart.add(part(index, "ordered"));
    if (index === 4) restart.add(part(index, "failed"));
    restart.add({ type: 2, bytes, batch: { index, parts: [{ place: index, digest: "ordered" }] } });
  }
  const { records, partsUntil } = restart.all;
  assert.deepEqual(
    records.map(({ name, batch }) => batch?.index ?? `${name?.digest} ${name?.place}`),
    [1, "ordered 2", 2, "ordered 3", 3, "failed 4", 4, 5],
  );
  assert.equal(partsUntil, 3);
});

test("of 100 000 small batches, a restart keeps the first 256, the newest, and the last record of each type", () => {
  const restart = new RestartRecords({ isOnlyPart: ({ type }) => type === 1 }, 0);
  restart.add({ type: 4, bytes, name: { place: 1, digest: "recovery" } });
  for (let index = 1; index <= 100_000; index++) {
    restart.add(part(index, "failed"));
    restart.add({ type: 3, bytes, name: { place: index, digest: "vote" } });
    restart.add({ type: 2, bytes, batch: { index, parts: [] } });
  }
  const { records, partsUntil } = restart.all;
  assert.deepEqual(
    [partsUntil, records.length, records.at(-1)?.batch?.index],
    [256, 1 + 256 + 3 * 16, 100_000],
  );
});

test("a restart keeps a part that a pipeline logged before earlier batches", () => {
  const restart = new RestartRecords({ isOnlyPart: ({ type }) => type === 1 }, 40);
  const early = part(41, "early");
  restart.add(early);
  for (let index = 1; index <= 100; index++) {
    const parts = index === 41 ? [{ place: 41, digest: "early" }] : [];
    restart.add({ type: 2, bytes, batch: { index, parts } });
  }
  assert.ok(restart.all.records.includes(early));
});
