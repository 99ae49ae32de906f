// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { LeastServedLimiter, YieldingQueue } from "../../../src/app/shared/async/index.ts";

test("between two long pieces, the event loop does other work", async () => {
  const aside = new YieldingQueue();
  const done: string[] = [];
  const piece = (name: string): Promise<void> => aside.run(() => void done.push(name));
  const pieces = Promise.all(["a", "b", "c"].map(piece));
  let isOver = false;
  const ticks = (): void => {
    done.push("other work");
    if (!isOver) setImmediate(ticks);
  };
  setImmediate(ticks);
  await pieces;
  isOver = true;
  assert.deepEqual(
    done.filter((one) => one.length === 1),
    ["a", "b", "c"],
  );
  for (const [i, one] of done.entries())
    if (one.length === 1 && i > 0) assert.equal(done[i - 1], "other work", done.join(", "));
});

test("the client that received least is next, and then the one that waited longest", async () => {
  const turns = new LeastServedLimiter(1);
  const order: string[] = [];
  let open: () => void = () => undefined;
  const first = turns.run(
    0,
    () =>
      new Promise<void>((resolve) => {
        open = resolve;
      }),
  );
  const others = [
    ["old reader", 9],
    ["another", 9],
    ["newcomer", 0],
  ] as const;
  const all = others.map(([name, had]) => turns.run(had, async () => void order.push(name)));
  open();
  await Promise.all([first, ...all]);
  assert.deepEqual(order, ["newcomer", "old reader", "another"]);
  assert.equal(await turns.run(0, async () => "free again"), "free again");
  await assert.rejects(
    turns.run(0, () => Promise.reject(new Error("failed"))),
    /failed/,
  );
  assert.equal(await turns.run(0, async () => "still free"), "still free");
});

test("clients of a yielding queue take turns", async () => {
  const queue = new YieldingQueue();
  const served: string[] = [];
  await Promise.all([..."aaaab"].map((client) => queue.run(() => served.push(client), client)));
  assert.equal(served.join(""), "aabaa");
});
