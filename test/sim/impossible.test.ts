import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { describe, test } from "node:test";
import { attempts, drawAttempt, playFlp, Servers } from "../../sim/index.ts";

const page = (name: string): string =>
  readFileSync(new URL(`../../../docs/background/${name}`, import.meta.url), "utf8");

/** What must not happen, and happens in the run. */
const seen: Readonly<Record<number, (stage: Servers) => void>> = {
  1: ({ answers }) =>
    assert.deepEqual(answers, [{ client: "C1", asked: "write B", value: undefined }]),
  2: ({ answers }) =>
    assert.deepEqual(
      answers.map(({ value }) => value),
      ["B", "A"],
      "A is read after B was written",
    ),
  3: (stage) => {
    assert.deepEqual([...stage.histories().values()], [2, 2]);
    assert.equal(stage.answers.at(-1)?.value, undefined);
  },
  4: (stage) =>
    assert.deepEqual([stage.history("S2").join(), stage.history("S3").join()], ["A,B,C", "A,C,B"]),
  5: (stage) =>
    assert.deepEqual([stage.history("S2").at(1), stage.history("S3").at(1)], ["B", "C"]),
};

describe("designs that do not work", () => {
  for (const attempt of attempts)
    test(`${attempt.number}: ${attempt.breaks}`, () => {
      const stage = new Servers(attempt.servers);
      attempt.play(stage);
      seen[attempt.number]?.(stage);
      const picture = page(`attempt-${attempt.number}.svg`);
      assert.equal(drawAttempt(attempt), picture, "redraw it: npm run situations");
    });
});

describe("no algorithm decides in bounded time without bounds on message delays", () => {
  for (const consensus of ["pbft", "collector", "dag"] as const)
    test(`${consensus}: an adversary can delay a decision, but not prevent it later`, async () => {
      const { undecidedMs, turns, escapeMs, accepted, svg } = await playFlp(consensus);
      assert.equal(undecidedMs, 8000);
      assert.ok(turns >= 3, `${turns} leaders failed`);
      assert.ok(escapeMs < 2000, `${escapeMs} ms`);
      assert.equal(accepted, 4, "all messages are accepted");
      if (consensus === "pbft") assert.equal(svg, page("flp.svg"), "redraw it: npm run situations");
    });
});
