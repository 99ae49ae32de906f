// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { type Header, leaderOf } from "../../../src/core/pbft/index.ts";

function* subsets(size: number, from: number, n: number): Generator<readonly number[]> {
  if (size === 0) return yield [];
  for (let first = from; first < n; first++)
    for (const rest of subsets(size - 1, first + 1, n)) yield [first, ...rest];
}

/** The rounds that fail until an honest writer proposes, if each faulty leader has its header proposed again. */
function failedRounds(n: number, faulty: readonly number[]): number {
  const after = (proposer: number) =>
    ({ proposer: Author(proposer), counts: Array(n).fill(0), demoted: [] }) as unknown as Header;
  let failed = 0;
  for (let last = after(n - 1); faulty.includes(leaderOf(last, 0)); last = after(leaderOf(last, 0)))
    for (let round = 0; faulty.includes(leaderOf(last, round)); round++) failed++;
  return failed;
}

for (const [f, most] of [
  [1, 1],
  [2, 2],
  [3, 3],
  [4, 5],
] as const)
  test(`any ${f} faulty leaders of ${3 * f + 1} fail at most ${most} rounds in a row`, () => {
    const n = 3 * f + 1;
    assert.equal(Math.max(...[...subsets(f, 0, n)].map((faulty) => failedRounds(n, faulty))), most);
  });
