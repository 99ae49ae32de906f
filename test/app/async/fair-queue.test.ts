// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyError, FairQueue, runInSlices } from "../../../src/app/shared/async/index.ts";

test("a task that stops waiting for its turn never runs, and lets the next one start", async () => {
  const queue = new FairQueue<string>(3);
  let release = (): void => undefined;
  const running = queue.run("key", 2, () => new Promise<void>((done) => (release = done)));
  const abort = new AbortController();
  const aborted = queue.run("key", 2, assert.fail, { signal: abort.signal });
  const small = queue.run("key", 1, async () => "done");
  abort.abort();
  await assert.rejects(aborted, BusyError);
  assert.equal(await small, "done");
  release();
  await running;
});

test("steps that take far longer than they say still leave the event loop its turns", async (t) => {
  let [nowMs, isPaused] = [0, false];
  t.mock.method(performance, "now", () => nowMs);
  setImmediate(() => (isPaused = true));
  function* steps(): Generator<number, number> {
    for (; !isPaused && nowMs < 1000; nowMs += 7) yield 1;
    return nowMs;
  }
  assert.equal(await runInSlices(steps()), 28);
});
