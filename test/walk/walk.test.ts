import assert from "node:assert/strict";
import { test } from "node:test";
import { draws, isLong, unlessAll, whenAll } from "../support/scope.ts";
import { past } from "./past.ts";
import { real } from "./real.ts";
import { report } from "./walk.ts";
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
  const ends = new Set<string>();
  for await (const { says, simulatedMs, events } of walks([second, alone]))
    if (says === "seed 9") ends.add(`${events} events in ${simulatedMs} ms`);
  assert.equal(ends.size, 1, [...ends].join(", "));
});

const longest = 3;

test("walks that once failed", unlessAll, () => {
  const count = past.length - longest;
  const share = (first: number): readonly string[] => [
    "--past",
    `--first=${first}`,
    "--every=2",
    `--count=${Math.ceil((count + 1 - first) / 2)}`,
  ];
  return hold([share(1), share(2)], count);
});

test("the longest of them", whenAll, () =>
  hold([["--past", `--first=${past.length - longest + 1}`]], longest),
);

test("the first of them on real processes, sockets and disks", whenAll, async () => {
  for (const walk of past.slice(0, isLong ? 2 : 1))
    assert.equal(await report(walk, { ground: real }), undefined);
});
