// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { scheduleSigning } from "../../../src/app/host/signing/signing-scheduler.ts";
import { Digest, PublicKey } from "../../../src/core/base/index.ts";

const waiting = (id: number, publisher: number, size = 1, failures = 0) => ({
  id: Digest(String(id).padStart(64, "0")),
  publisher: PublicKey(String(publisher).padStart(64, "0")),
  size,
  failures,
});
const chosen = (...all: readonly ReturnType<typeof waiting>[]): readonly number[] =>
  [...scheduleSigning(all)].map(Number);

test("publishers take turns, with so many updates each and so many in all", () => {
  const tenOf = (publisher: number) =>
    Array.from({ length: 10 }, (_, i) => waiting(10 * publisher + i, publisher));
  assert.deepEqual(chosen(...tenOf(1)), [10, 11, 12, 13, 14, 15, 16, 17]);
  const all = chosen(...[1, 2, 3, 4, 5].flatMap(tenOf));
  assert.equal(all.length, 32);
  assert.deepEqual(all.slice(0, 6), [10, 20, 30, 40, 50, 11]);
});

test("of two long updates, the one goes first that was ordered first", () => {
  assert.deepEqual(chosen(waiting(2, 1, 9), waiting(1, 2, 9)), [2]);
});

test("a long update waits for others of its publisher and for other long ones, and stops nobody else", () => {
  const [long, own, other, otherLong] = [
    waiting(1, 1, 200),
    waiting(2, 1),
    waiting(3, 2),
    waiting(4, 3, 9),
  ];
  assert.deepEqual(chosen(long, own, other, otherLong), [1, 3]);
  assert.deepEqual(chosen(own, long, otherLong, other), [2, 4, 3]);
});

test("an update that took too long lets the others go first", () => {
  assert.deepEqual(chosen(waiting(1, 1, 9, 1), waiting(2, 1)), [2]);
});
