// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { HostLoop, type LoopClock } from "../../../src/app/host/loop/index.ts";
import type { HostStore } from "../../../src/app/host/store/host-store.ts";
import type { MirrorState } from "../../../src/core/mirror/index.ts";
import type { HostInput } from "../../../src/core/replica/index.ts";

interface Timer {
  readonly dueMs: number;
  readonly then: () => void;
}

/** A monotonic clock that advances on request, and a wall clock that can be set. */
class Clock implements LoopClock {
  wallMs = 1_000_000;
  #elapsedMs = 0;
  #timers: Timer[] = [];

  readonly nowMs = (): number => this.wallMs;
  readonly elapsedMs = (): number => this.#elapsedMs;
  readonly arrived = (): Promise<void> => Promise.resolve();
  readonly after = (ms: number, then: () => void): (() => void) => {
    const timer = { dueMs: this.#elapsedMs + ms, then };
    this.#timers.push(timer);
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer);
    };
  };

  async pass(ms: number): Promise<void> {
    this.#elapsedMs += ms;
    this.wallMs += ms;
    const due = this.#timers.filter(({ dueMs }) => dueMs <= this.#elapsedMs);
    this.#timers = this.#timers.filter((timer) => !due.includes(timer));
    for (const { then } of due) then();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

/** A loop whose machine asks, at each message, to be woken `laterMs` later by the wall clock. */
function loopOf(clock: Clock): {
  readonly ask: (laterMs: number) => Promise<void>;
  readonly ticks: () => number;
} {
  let ticks = 0;
  let laterMs = 0;
  const loop = new HostLoop({
    host: {
      horizon: 0,
      state: {} as MirrorState,
      step: (input: HostInput, nowMs: number) => {
        if (input.type !== "tick")
          return { records: [], effects: [{ type: "wake", atMs: nowMs + laterMs }] };
        ticks++;
        return { records: [], effects: [] };
      },
      stateWritten: () => undefined,
    },
    store: {} as HostStore,
    clock,
    perform: () => undefined,
    onFatal: (error) => Promise.reject(error),
  });
  return {
    ask: async (ms) => {
      laterMs = ms;
      loop.push({ type: "changes-stored" });
      await clock.pass(0);
    },
    ticks: () => ticks,
  };
}

for (const [says, jumpMs] of [
  ["forward", 98_000],
  ["backward", -98_000],
] as const)
  test(`a jump of the wall clock ${says} delays no wake-up`, async () => {
    const clock = new Clock();
    const { ask, ticks } = loopOf(clock);
    await ask(60_000);
    clock.wallMs += jumpMs;
    await ask(20);
    await clock.pass(19);
    assert.equal(ticks(), 0);
    await clock.pass(1);
    assert.equal(ticks(), 1);
  });

test("the earliest wake-up wins, and a repeated request adds no other", async () => {
  const clock = new Clock();
  const { ask, ticks } = loopOf(clock);
  await ask(50);
  await ask(500);
  await ask(50);
  await clock.pass(50);
  assert.equal(ticks(), 1);
  await clock.pass(1000);
  assert.equal(ticks(), 1);
});

test("a caller that waits for an input continues after the sync, and learns if that fails", async () => {
  const events: string[] = [];
  let isBroken = false;
  const sync = async (): Promise<void> => {
    await new Promise((resolve) => setImmediate(resolve));
    if (isBroken) throw new Error("the disk is full");
    events.push("synced");
  };
  const loop = new HostLoop({
    host: {
      horizon: 0,
      state: {} as MirrorState,
      // A record whose sync could otherwise be deferred.
      step: () => ({ records: [{ type: "log", record: {} as never }], effects: [] }),
      stateWritten: () => undefined,
    },
    store: { append: () => undefined, sync } as never,
    clock: new Clock(),
    perform: () => undefined,
    onFatal: async () => undefined,
  });
  events.push(String(await loop.pushAndWait({ type: "start" })));
  isBroken = true;
  events.push(String(await loop.pushAndWait({ type: "start" })));
  events.push(String(await loop.pushAndWait({ type: "start" })));
  assert.deepEqual(events, ["synced", "true", "false", "false"]);
});

test("what is read from the machine waits for the running sync, and never leaves if that fails", async () => {
  const [clock, disk] = [new Clock(), new EventEmitter()];
  const loop = new HostLoop({
    host: { step: () => ({ records: [{ type: "guard", place: 1 }], effects: [] }) } as never,
    store: { append: () => undefined, sync: () => once(disk, "synced") } as never,
    clock,
    perform: () => undefined,
    onFatal: async () => undefined,
  });
  const state = () =>
    Promise.race([
      loop.whenDurable().then(
        () => "durable",
        () => "lost",
      ),
      clock.pass(0),
    ]);
  for (const [event, expected] of [
    ["synced", "durable"],
    ["error", "lost"],
  ] as const) {
    loop.push({ type: "tick" });
    await clock.pass(0);
    assert.equal(await state(), undefined);
    disk.emit(event, new Error("EIO"));
    assert.equal(await state(), expected);
  }
});
