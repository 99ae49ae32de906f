// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { every, type Service, Supervisor } from "../../../src/app/shared/async/supervisor.ts";

/** Services that write down what happens to them. The one with the index `bad` cannot start. */
function group(size: number, bad?: number) {
  const seen: string[] = [];
  const supervisor = new Supervisor();
  for (let i = 0; i < size; i++) {
    const service: Service = {
      start: async (signal) => {
        signal.addEventListener("abort", () => seen.push(`end ${i}`));
        await new Promise(setImmediate);
        seen.push(`start ${i}`);
        if (i === bad) throw new Error(`no ${i}`);
      },
      stop: () => seen.push(`stop ${i}`),
    };
    supervisor.add(service);
  }
  return { seen, supervisor };
}

test("services start one after the other, and stop in reverse order once all were told to end", async () => {
  const { seen, supervisor } = group(3);
  await supervisor.start();
  assert.deepEqual(seen.splice(0), ["start 0", "start 1", "start 2"]);
  await supervisor.stop();
  assert.deepEqual(seen, ["end 0", "end 1", "end 2", "stop 2", "stop 1", "stop 0"]);
  await supervisor.stop();
  assert.equal(seen.length, 6, "nothing stops twice");
});

test("whichever service cannot start, all stop, and none after it starts", async () => {
  for (let bad = 0; bad < 4; bad++) {
    const { seen, supervisor } = group(4, bad);
    await assert.rejects(supervisor.start(), new RegExp(`no ${bad}`));
    const tried = Array.from({ length: bad + 1 }, (_, i) => i);
    assert.deepEqual(seen, [
      ...tried.map((i) => `start ${i}`),
      ...tried.map((i) => `end ${i}`),
      ...[3, 2, 1, 0].map((i) => `stop ${i}`),
    ]);
  }
});

test("services that never started stop too", async () => {
  const { seen, supervisor } = group(2);
  await supervisor.stop();
  assert.deepEqual(seen, ["stop 1", "stop 0"]);
});

test("a second stop waits for the first", async () => {
  const { seen, supervisor } = group(1);
  supervisor.add({ stop: () => new Promise(setImmediate) });
  void supervisor.stop();
  await supervisor.stop();
  assert.deepEqual(seen, ["stop 0"]);
});

test("a service that cannot stop keeps no other running, and does not hide why a start failed", async () => {
  const [stopping, starting] = [group(1), group(1, 0)];
  for (const { supervisor } of [stopping, starting])
    supervisor.add({ stop: () => Promise.reject(new Error("stuck")) });
  await assert.rejects(stopping.supervisor.stop(), /stuck/);
  assert.deepEqual(stopping.seen, ["stop 0"]);
  await assert.rejects(starting.supervisor.start(), /no 0/);
  assert.equal(starting.seen.at(-1), "stop 0");
});

test("repeated work never runs twice at a time, and ends with its signal", async () => {
  const end = new AbortController();
  // The work of a host does not keep its process alive.
  const alive = setInterval(() => undefined, 1000);
  let [running, most, count] = [0, 0, 0];
  await every(1, end.signal, async () => {
    most = Math.max(most, ++running);
    await new Promise((done) => setTimeout(done, 5));
    running--;
    if (++count === 3) end.abort();
  });
  clearInterval(alive);
  assert.deepEqual([most, count], [1, 3]);
});
