// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { cachedList } from "../../../src/app/host/node/cached-list.ts";

test("a list of mirrors stays the same object until it changes, so hot answers stay valid", (t) => {
  let [nowMs, mirror] = [0, "a"];
  t.mock.method(performance, "now", () => nowMs);
  const list = cachedList(1000, () => [mirror]);
  const first = list();
  nowMs = 1000;
  assert.equal(list(), first);
  [nowMs, mirror] = [1999, "b"];
  assert.equal(list(), first, "it is not made again yet");
  nowMs = 2000;
  assert.deepEqual(list(), ["b"]);
});
