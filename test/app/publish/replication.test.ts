// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { isAdvancing } from "../../../src/app/client/publish/replication.ts";

/** Reads one report for each writer: kilobytes stored, `all`, or `-` for no response. */
const sampleOf = (atMs: number, text: string) => ({
  atMs,
  reports: text
    .split(" ")
    .map((word) =>
      word === "-"
        ? undefined
        : { storedBytes: word === "all" ? 1e9 : 1000 * Number(word), isComplete: word === "all" },
    ),
});

const cases = [
  ["a quorum fetches at the minimum rate", "all 0 0 0", "all 640 640 0", true],
  ["one has just finished, and another fetches", "all 5 0 -", "all all 700 -", true],
  ["the first writer drips", "all 0 0 0", "all 639 639 639", false],
  ["only one other writer claims progress", "all 0 0 0", "all 9000 0 0", false],
  ["a quorum had everything already", "all all all 0", "all all all 9000", false],
  ["the writers report nothing", "- - - -", "- - - -", false],
] as const;

for (const [name, before, after, expected] of cases)
  test(`replication ${expected ? "advances" : "has stalled"} if ${name}`, () => {
    const samples = [sampleOf(0, before), sampleOf(10_000, after)] as const;
    assert.equal(isAdvancing(samples, { quorum: 3, minBytesPerMs: 64 }), expected);
  });
