// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { draws, tier } from "../support/scope.ts";
import { past } from "./past.ts";
import { walks } from "./walks.ts";

/** Takes the walks with these numbers. `option` says whether they are seeds or places in `past`. */
async function hold(option: string, numbers: readonly number[], processes: number): Promise<void> {
  const all = Array.from({ length: processes }, (_, lane) => [
    option,
    ...numbers.filter((_, i) => i % processes === lane).map(String),
  ]);
  let held = 0;
  for await (const { repeat, report: why } of walks(all)) {
    assert.equal(why, undefined, `${why}\n  repeat: ${repeat}`);
    held++;
  }
  assert.equal(held, numbers.length);
}

const steps = draws(9, 9, 40);
/** Short walks with every algorithm, the oldest and the newest protocol version, three writers, and three kinds of liar. */
const varied = [4, 5, 9, 10, 16];
const consecutive = Array.from({ length: draws(6, 6, 24) }, (_, i) => i + 1);
const chosen = [...new Set([...varied, ...consecutive])];

for (const [seeds, processes, when] of [
  [chosen.slice(0, 2), 1, tier("quick")],
  [chosen.slice(2), 2, tier("ci")],
] as const)
  test(`random walks over what people do, in simulated time: ${seeds.length} seeds`, when, () =>
    hold(`--steps=${steps}`, seeds, processes),
  );

test("a seed gives the same walk, whatever its process has done before", tier("ci"), async () => {
  const second = ["--steps=12", "--first=8", "--count=2"];
  const alone = ["--steps=12", "--first=9", "--count=1"];
  const ends: string[] = [];
  for await (const { says, report, simulatedMs, events } of walks([second, alone])) {
    assert.equal(report, undefined);
    if (says === "seed 9") ends.push(`${events} events in ${simulatedMs} ms`);
  }
  assert.deepEqual(ends, [ends[0], ends[0]]);
});

describe("walks that once failed", { concurrency: 2 }, () => {
  for (const [i, walk] of past.entries())
    test(walk.says, tier(walk.tier), () => hold("--past", [i + 1], 1));
});
