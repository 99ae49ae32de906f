// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { LogIndex } from "../../../src/app/host/store/log/log-index.ts";

test("a restart reads from the first record of a name, also if the name is logged again", () => {
  const index = new LogIndex({} as never);
  const at = (offset: number) => ({ segment: 0, offset });
  const record = (digest: string) => ({ name: { place: 1, digest: digest.repeat(64) } }) as never;
  for (const [offset, digest] of ["a", "b", "a"].entries()) index.add(record(digest), at(offset));
  assert.deepEqual(index.replayFrom(at(3)), at(0));
});

test("a writer's restart reads its newest batch, although no round is left in memory", () => {
  const at = (offset: number) => ({ segment: 0, offset });
  for (const [isServing, executed, expected] of [
    [true, 0, 4],
    [true, 7, 4],
    [false, 0, 9],
  ] as const) {
    const index = new LogIndex({} as never);
    index.add({ batch: { index: 7, parts: [] } } as never, at(4), executed);
    index.take({ executed: 7, horizon: 1000, isServing });
    assert.deepEqual(index.replayFrom(at(9)), at(expected));
  }
});
