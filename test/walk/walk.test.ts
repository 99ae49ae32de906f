import assert from "node:assert/strict";
import { test } from "node:test";
import { draws, unlessAll, whenAll } from "../support/scope.ts";
import { past } from "./past.ts";
import { walks } from "./walks.ts";

async function hold(all: readonly (readonly string[])[], count: number): Promise<void> {
  let held = 0;
  for await (const { repeat, report: why } of walks(all)) {
    assert.equal(why, undefined, `${why}\n  repeat: ${repeat}`);
    held++;
  }
  assert.equal(held, count);
}

const steps = draws(9, 9, 40);
const seeds = draws(16, 16, 400);

test(`random walks over what people do, in simulated time: ${seeds} seeds`, unlessAll, () => {
  const share = (first: number): readonly string[] =>
    Object.entries({ steps, first, every: 2, count: seeds / 2 }).map(
      ([name, value]) => `--${name}=${value}`,
    );
  return hold([share(1), share(2)], seeds);
});

test("a seed gives the same walk, whatever its process has done before", whenAll, async () => {
  const second = ["--steps=12", "--first=8", "--count=2"];
  const alone = ["--steps=12", "--first=9", "--count=1"];
  const ends: string[] = [];
  for await (const { says, report, simulatedMs, events } of walks([second, alone])) {
    assert.equal(report, undefined);
    if (says === "seed 9") ends.push(`${events} events in ${simulatedMs} ms`);
  }
  assert.deepEqual(ends, [ends[0], ends[0]]);
});

for (const [length, isShort, when] of [
  ["short", true, unlessAll],
  ["long", false, whenAll],
] as const)
  test(`${length} walks that once failed`, when, () => {
    const numbers = past.flatMap((walk, i) => (walk.isShort === isShort ? [String(i + 1)] : []));
    const share = (lane: number) => ["--past", ...numbers.filter((_, i) => i % 2 === lane)];
    return hold([share(0), share(1)], numbers.length);
  });
