// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageFeed } from "../../../src/app/host/sync/index.ts";
import { Notifier } from "../../../src/app/shared/async/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";

/** A host that executed ten messages of one batch. `isComing`: whether it still fetches history. */
function hostWith(isBackfilling: boolean, times = 1) {
  const messages = Array.from({ length: 10 }, (_, i) => Buffer.from([i]));
  const segments = Array(times).fill(segmentOf(messageKinds.application, messages));
  let isStored = false;
  const store = {
    past: { isBackfilling },
    batches: { batch: async () => (isStored ? { payloads: [{ segments }] } : undefined) },
  };
  const archive = {
    messageCommit: () => ({ commit: 1, first: 0 }),
    appended: () => new Uint8Array(0),
  };
  const notifier = new Notifier();
  const feed = new MessageFeed({ store, archive, notifier, next: 10 * times } as never);
  const arrive = (): void => {
    isStored = true;
    notifier.notify();
  };
  return { feed, arrive };
}

const { signal } = new AbortController();

test("a read of messages whose batch was dropped is refused", async () => {
  const { feed, arrive } = hostWith(false);
  const refused = await feed.tail(3, signal);
  assert.equal(refused.ok ? "" : refused.error.code, "HISTORY_GONE");
  arrive();
  assert.equal((await feed.tail(3, signal)).ok, true);
});

test("a reader of a batch that is still being fetched gets one empty frame and waits", async () => {
  const { feed, arrive } = hostWith(true);
  const tail = await feed.tail(3, signal);
  assert.ok(tail.ok);
  assert.deepEqual((await tail.value.next()).value, { first: 3, segments: [] });
  const next = tail.value.next();
  const pause = new Promise((done) => setImmediate(done, "nothing yet"));
  assert.equal(await Promise.race([next, pause]), "nothing yet");
  arrive();
  const frame = await next;
  assert.ok(frame.done !== true);
  const { first, segments } = frame.value;
  assert.deepEqual([first, segments.flatMap(({ data }) => [...data])], [3, [3, 4, 5, 6, 7, 8, 9]]);
  await tail.value.return(undefined);
});

test("a commit with many segments arrives in several frames", async () => {
  const { feed, arrive } = hostWith(false, 5000);
  arrive();
  const tail = await feed.tail(3, signal);
  assert.ok(tail.ok);
  for (const expected of [
    [3, 0],
    [3, 4096],
    [40_960, 904],
  ]) {
    const { value }: IteratorResult<{ first: number; segments: readonly unknown[] }> =
      await tail.value.next();
    assert.deepEqual([value.first, value.segments.length], expected);
  }
});

for (const [what, segments, cached] of [
  ["many segments", Array(4096).fill(segmentOf(0, [Buffer.alloc(0)])), 15],
  ["other kinds", [segmentOf(0, [Buffer.alloc(0)]), segmentOf(9, [Buffer.alloc(250_000)])], 66],
] as const)
  test(`the cache of recent messages counts the memory of ${what}`, async () => {
    const archive = { messageCommit: () => undefined };
    const store = { past: { isBackfilling: false } };
    const feed = new MessageFeed({ store, archive, notifier: new Notifier(), next: 0 } as never);
    const firsts = Array.from({ length: 100 }, (_, index) => {
      const first = feed.next;
      feed.accepted({ index, payloads: [{ segments, tickets: [] }] } as never);
      feed.executed(index, first, []);
      return first;
    });
    const tails = await Promise.all(firsts.map((first) => feed.tail(first, signal)));
    assert.equal(tails.filter(({ ok }) => ok).length, cached);
  });
