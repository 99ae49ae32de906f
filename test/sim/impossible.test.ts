// Tier: ci
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { attempts, drawAttempt, runFlp, Servers } from "../../sim/index.ts";

const page = (name: string): string =>
  readFileSync(new URL(`../../../docs/background/${name}`, import.meta.url), "utf8");

/** What must not happen, and happens in the run. */
const violations: Readonly<Record<number, (servers: Servers) => void>> = {
  1: ({ results }) =>
    assert.deepEqual(results, [{ client: "C1", request: "write B", value: undefined }]),
  2: ({ results }) =>
    assert.deepEqual(
      results.map(({ value }) => value),
      ["B", "A"],
      "A is read after B was written",
    ),
  3: (servers) => {
    assert.deepEqual([...servers.histories().values()], [2, 2]);
    assert.equal(servers.results.at(-1)?.value, undefined);
  },
  4: (servers) =>
    assert.deepEqual(
      [servers.history("S2").join(), servers.history("S3").join()],
      ["A,B,C", "A,C,B"],
    ),
  5: (servers) =>
    assert.deepEqual([servers.history("S2").at(1), servers.history("S3").at(1)], ["B", "C"]),
};

describe("designs that do not work", () => {
  for (const attempt of attempts)
    test(`${attempt.number}: ${attempt.breaks}`, () => {
      const servers = new Servers(attempt.servers);
      attempt.run(servers);
      violations[attempt.number]?.(servers);
      const picture = page(`attempt-${attempt.number}.svg`);
      assert.equal(drawAttempt(attempt), picture, "redraw it: npm run situations");
    });
});

describe("no algorithm decides in bounded time without bounds on message delays", () => {
  for (const consensus of ["pbft", "collector", "dag"] as const)
    test(`${consensus}: an adversary can delay a decision, but not prevent it later`, async () => {
      const { undecidedMs, turns, escapeMs, accepted, svg } = await runFlp(consensus);
      assert.equal(undecidedMs, 8000);
      assert.ok(turns >= 3, `${turns} leaders failed`);
      assert.ok(escapeMs < 2000, `${escapeMs} ms`);
      assert.equal(accepted, 4, "all messages are accepted");
      if (consensus === "pbft") assert.equal(svg, page("flp.svg"), "redraw it: npm run situations");
    });
});
