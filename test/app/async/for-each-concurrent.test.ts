// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { forEachConcurrent } from "../../../src/app/shared/async/index.ts";

/** Runs `forEachConcurrent` over the numbers below `count`. Each call ends only when the test ends it. */
class Run {
  readonly started: number[] = [];
  outcome: "running" | "resolved" | Error = "running";
  readonly #calls = new Map<number, (error?: Error) => void>();

  constructor(count: number, limit: number) {
    const work = (item: number): Promise<void> =>
      new Promise((resolve, reject) => {
        this.started.push(item);
        this.#calls.set(item, (error) => (error === undefined ? resolve() : reject(error)));
      });
    forEachConcurrent(Array(count).keys(), limit, work).then(
      () => {
        this.outcome = "resolved";
      },
      (error: Error) => {
        this.outcome = error;
      },
    );
  }

  /** Ends the call for an item, with an error if one is given, and lets the consequences happen. */
  async end(item: number, error?: Error): Promise<void> {
    const call = this.#calls.get(item);
    assert.ok(call, `item ${item} has started`);
    call(error);
    await setImmediate();
  }
}

describe("forEachConcurrent", () => {
  test("runs at most `limit` calls at a time, and every item once", async () => {
    const run = new Run(4, 2);
    await setImmediate();
    assert.deepEqual(run.started, [0, 1]);
    await run.end(1);
    assert.deepEqual(run.started, [0, 1, 2]);
    await run.end(2);
    await run.end(3);
    assert.equal(run.outcome, "running");
    await run.end(0);
    assert.deepEqual(run.started, [0, 1, 2, 3]);
    assert.equal(run.outcome, "resolved");
  });

  test("starts no new item after a failure", async () => {
    const run = new Run(5, 2);
    await run.end(0, new Error("failed"));
    await run.end(1);
    assert.deepEqual(run.started, [0, 1]);
  });

  test("rejects with the first error, and only after the running calls have ended", async () => {
    const run = new Run(3, 3);
    const first = new Error("first");
    await run.end(1, first);
    await run.end(0, new Error("second"));
    assert.equal(run.outcome, "running");
    await run.end(2);
    assert.equal(run.outcome, first);
  });
});
