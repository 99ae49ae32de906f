// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { campaign, type Job, planOf, runsTwice, seedsFrom, shrink } from "../../sim/index.ts";
import { tier } from "../support/scope.ts";

const jobs = [...seedsFrom(1, 3000)];
const kindsOf = (some: readonly Job[]): readonly string[] =>
  [...new Set(some.map(({ options }) => JSON.stringify(options)))].sort();

test("seeds of every kind of world run twice", () => {
  assert.deepEqual(kindsOf(jobs.filter(({ seed }) => runsTwice(seed))), kindsOf(jobs));
});

test("writers publish their opinions in a third of the worlds with one committee", () => {
  const one = jobs.filter(({ options }) => !options.epochs && !options.registers);
  const publishing = one.filter(({ seed, options }) => planOf(seed, options).publishesOpinions);
  assert.ok(Math.abs(publishing.length / one.length - 1 / 3) < 0.05);
  assert.deepEqual(kindsOf(publishing), kindsOf(one));
});

test(
  "a seed whose simulation throws fails by name, and the campaign goes on",
  tier("ci"),
  async () => {
    const calm = { n: 1, cheats: 0, readers: 0, stormMs: 1000 };
    const { failures, seeds } = await campaign({
      jobs: [
        { seed: 7, options: { n: 4, adversary: "nobody" } },
        { seed: 8, options: calm },
      ].values(),
    });
    assert.equal(seeds, 2);
    assert.deepEqual(
      failures.map(({ seed }) => seed),
      [7],
    );
    assert.match(
      failures[0]?.failure ?? "",
      /^crash of the simulation: Error: no adversary nobody/,
    );
    assert.equal(
      await shrink({ seed: 8, options: calm }),
      undefined,
      "it passes: nothing to shrink",
    );
  },
);
