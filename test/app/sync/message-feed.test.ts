import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageFeed } from "../../../src/app/host/sync/index.ts";
import { Notifier } from "../../../src/app/shared/async/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { messageKinds } from "../../../src/core/mirror/index.ts";

/** A host that executed ten messages of one batch. `isComing`: whether it still fetches history. */
function hostWith(isBackfilling: boolean) {
  const messages = Array.from({ length: 10 }, (_, i) => Buffer.from([i]));
  const segments = [segmentOf(messageKinds.application, messages)];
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
  const feed = new MessageFeed({ store, archive, notifier, next: 10 } as never);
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
