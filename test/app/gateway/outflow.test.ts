// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Outflow } from "../../../src/app/host/gateway/limits/outflow.ts";
import { Limiter } from "../../../src/app/shared/async/limiter.ts";

test("the more large responses are open, the less of each is in memory", () => {
  const outflow = new Outflow(200);
  const flows = Array.from({ length: 417 }, () =>
    outflow.enter("192.0.2.1", () => undefined, "buffer"),
  );
  assert.deepEqual(
    [0, 31, 32, 127, 128, 415, 416].map((i) => (flows[i]?.bufferBytes ?? 0) / 1024),
    [512, 512, 256, 256, 64, 64, 0],
  );
});

test("if all slots are taken, the busiest address loses a stalled response", () => {
  let now = 0;
  const outflow = new Outflow(4, () => now);
  const cut: string[] = [];
  const enter = (ip: string, name: string) => outflow.enter(ip, () => cut.push(name));
  const slow = enter("192.0.2.1", "slow but progressing");
  enter("192.0.2.1", "greedy 1");
  enter("192.0.2.1", "greedy 2");
  enter("198.51.100.7", "alone and stalled");
  assert.equal(enter("203.0.113.5", "early"), undefined, "no response is stalled yet");
  now = 30_000;
  slow?.onProgress();
  assert.notEqual(enter("203.0.113.5", "a"), undefined);
  assert.deepEqual(cut, ["greedy 1"]);
  slow?.release();
  slow?.release();
  assert.notEqual(enter("203.0.113.5", "b"), undefined);
  assert.deepEqual(cut, ["greedy 1"], "exactly one place was free");
  assert.notEqual(enter("203.0.113.5", "c"), undefined);
  assert.notEqual(enter("203.0.113.5", "d"), undefined);
  assert.deepEqual(cut, ["greedy 1", "greedy 2", "alone and stalled"]);
  assert.equal(enter("203.0.113.5", "e"), undefined);
});

test("a response takes one slot for each chunk that it holds in memory", () => {
  const outflow = new Outflow(40, () => 0);
  const enter = (bytes: number) => outflow.enter("192.0.2.1", () => undefined, bytes);
  const large = enter(8 << 20);
  assert.notEqual(large, undefined);
  assert.equal(enter(8 << 20), undefined, "32 slots of 40 are taken");
  assert.notEqual(enter(2 << 20), undefined);
  assert.equal(enter(0), undefined);
  large?.release();
  assert.notEqual(enter(8 << 20), undefined);
});

test("tasks start in order, two at a time, and a failed one releases its slot", async () => {
  const [few, log]: [Limiter, string[]] = [new Limiter(2), []];
  let running = 0;
  const work = (name: string) => async (): Promise<void> => {
    assert.ok(++running <= 2);
    log.push(name);
    await sleep(5);
    running--;
    if (name === "b") throw new Error("broken");
  };
  const all = await Promise.allSettled([..."abcdef"].map((name) => few.run(work(name))));
  assert.deepEqual(log, [..."abcdef"]);
  assert.equal(all.filter(({ status }) => status === "rejected").length, 1);
});

test("no open response is refused a read, however many read at once", async () => {
  const flow = new Outflow();
  const read = async (): Promise<string> => "piece";
  const pieces = await Promise.all(Array.from({ length: 1500 }, () => flow.queueRead(read)));
  assert.equal(pieces.length, 1500);
});
