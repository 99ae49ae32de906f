// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { readAhead } from "../../../src/app/shared/async/index.ts";

test("the producer runs ahead of the consumer up to the limit, and stops with it", async () => {
  let [produced, hasEnded] = [0, false];
  const items = readAhead<number>(25, async (queue) => {
    try {
      while (produced < 100) {
        await queue.untilDrained();
        queue.push(produced++, 10);
      }
    } finally {
      hasEnded = true;
    }
  });
  for (const expected of [0, 1, 2]) {
    assert.equal((await items.next()).value, expected);
    await nextTurn();
    assert.equal(produced, expected + 3);
  }
  await items.return(undefined);
  await nextTurn();
  assert.deepEqual([produced, hasEnded], [5, true]);
});

test("an error comes after the items before it", async () => {
  const items = readAhead<string>(0, async (queue) => {
    queue.push("first", 1);
    throw new Error("broken");
  });
  assert.equal((await items.next()).value, "first");
  await assert.rejects(items.next(), /broken/);
});
