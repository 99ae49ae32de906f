// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { BusyError, FairLimiter, FairScheduler } from "../../../src/app/shared/async/index.ts";

/** A scheduler whose clock advances only by the costs of its tasks. */
class Harness {
  nowMs = 0;
  readonly order: string[] = [];
  readonly scheduler: FairScheduler = new FairScheduler(8, () => this.nowMs);

  /** Queues tasks of one client. Their cost arises some microtasks later, as that of an async handler does. */
  submit(client: string, count: number, costMs: number): Promise<unknown> {
    const task = async (): Promise<void> => {
      await this.scheduler.admit(client);
      for (let i = 0; i < 20; i++) await Promise.resolve();
      this.nowMs += costMs;
      this.order.push(client);
    };
    return Promise.all(Array.from({ length: count }, task));
  }

  /** Records a dot and calls `onPoll` in each iteration of the event loop, until `work` ends. */
  async poll(work: Promise<unknown>, onPoll: () => void = () => undefined): Promise<string> {
    let isDone = false;
    void work.then(() => {
      isDone = true;
    });
    for (await setImmediate(); !isDone; await setImmediate()) {
      this.order.push(".");
      onPoll();
    }
    return this.order.join("");
  }
}

describe("FairScheduler", () => {
  test("clients get equal time, not equal numbers of tasks", async () => {
    const harness = new Harness();
    await Promise.all([harness.submit("A", 3, 3), harness.submit("b", 6, 1)]);
    assert.equal(harness.order.join(""), "AbbbAbbbA");
  });

  test("usage counts against a client after its queue was empty, and is forgotten in time", async () => {
    const harness = new Harness();
    await harness.submit("A", 1, 100);
    await Promise.all([harness.submit("A", 1, 1), harness.submit("b", 2, 1)]);
    harness.nowMs += 60_000;
    await setImmediate();
    await Promise.all([harness.submit("A", 1, 1), harness.submit("b", 1, 1)]);
    assert.equal(harness.order.join(""), "AbbAAb");
  });

  test("the event loop polls after each time slice, and not after each task", async () => {
    const harness = new Harness();
    assert.equal(await harness.poll(harness.submit("a", 8, 4)), "aaa.aaa.aa");
  });

  test("tasks run without waiting until the time slice is used up or another task waits", async () => {
    const harness = new Harness();
    const { scheduler } = harness;
    assert.deepEqual([scheduler.tryEnter(), scheduler.tryEnter()], [true, true]);
    harness.nowMs += 10;
    assert.equal(scheduler.tryEnter(), false);
    await setImmediate();
    assert.equal(scheduler.tryEnter(), true);
    const waiting = harness.submit("a", 1, 0);
    assert.equal(scheduler.tryEnter(), false);
    await waiting;
  });

  test("new connections go before tasks, but cannot starve them", async () => {
    const harness = new Harness();
    const connect = (): void => {
      harness.nowMs += 10;
      harness.scheduler.deferToInput();
    };
    connect();
    assert.equal(harness.scheduler.tryEnter(), false);
    assert.equal(await harness.poll(harness.submit("a", 2, 10), connect), ".....a......a");
  });

  test("a full queue refuses only new work of its own client", async () => {
    const harness = new Harness();
    const { scheduler } = harness;
    const admitted = [harness.submit("a", 8, 1), scheduler.acquire("a"), scheduler.admit("b")];
    await assert.rejects(scheduler.admit("a"), BusyError);
    await Promise.all(admitted);
    await scheduler.admit("a");
  });
});

describe("FairLimiter", () => {
  test("one client can use all slots, and free slots go to the clients in turn", async () => {
    const limiter = new FairLimiter(2);
    const order: string[] = [];
    let [running, most] = [0, 0];
    const task = (client: string): Promise<void> =>
      limiter.run(client, async () => {
        order.push(client);
        most = Math.max(most, ++running);
        await setImmediate();
        running--;
      });
    await Promise.all([..."aaaaaabbc"].map(task));
    assert.deepEqual([order.join(""), most], ["aaabcabaa", 2]);
  });

  test("a full queue refuses only its own client, and a failed task frees its slot", async () => {
    const limiter = new FairLimiter(1, 1);
    const failing = limiter.run("a", () => Promise.reject(new RangeError()));
    const others = [..."aab"].map((client) => limiter.run(client, async () => client));
    const results = await Promise.all(
      [failing, ...others].map((result) => result.catch(({ name }: Error) => name)),
    );
    assert.deepEqual(results, ["RangeError", "a", "BusyError", "b"]);
    assert.equal(await limiter.run("a", async () => "free"), "free");
  });
});
