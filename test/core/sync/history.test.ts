// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  empty,
  LoopHost,
  type Reply,
  replyWith,
  silent,
  trickling,
} from "../../support/sync/loop-host.ts";

const gone = replyWith({ kind: "refused", code: "HISTORY_GONE" });
const sick = replyWith({ kind: "refused", code: "SICK" });

/** A host that lacks the batches before its snapshot. The three other writers respond so when asked for them. */
function joiner(replies: readonly Reply[], { seed = 1, isWriter = true } = {}): LoopHost {
  const host = new LoopHost({ seed, position: { isWriter, wantsHistory: true } });
  host.respond = ({ source, item }) =>
    (item.kind === "history" && replies[Number(source.slice(1))]) || empty;
  return host;
}

test("a host goes on without old batches only after it has asked every source", () => {
  for (const isWriter of [true, false])
    for (let seed = 1; seed <= 8; seed++) {
      const host = joiner([gone, gone, sick], { seed, isWriter });
      while (!host.loop.isHistoryGone && host.nowMs < 1000) host.run(5);
      const asked = new Set(host.sent("history").map(({ source }) => source));
      assert.deepEqual([host.loop.isHistoryGone, asked.size], [true, 3]);
    }
});

test("old batches count as gone only if all but f sources claim so", () => {
  const isGone = (replies: readonly Reply[]): boolean => {
    const host = joiner(replies);
    host.run(60_000);
    return host.loop.isHistoryGone;
  };
  assert.equal(isGone([gone, sick, sick]), false);
  assert.equal(isGone([gone, replyWith({ kind: "discarded" }), trickling]), false);
  assert.equal(isGone([gone, gone, trickling]), true);
  assert.equal(isGone([gone, empty, trickling]), true);
});

test("retired configured sources do not keep a joiner waiting for old batches", () => {
  const host = new LoopHost({
    position: { wantsHistory: true },
    sources: { configured: ["c0", "c1"] },
  });
  host.respond = ({ source, item }) => {
    if (!["w0", "w1"].includes(source)) return silent;
    return item.kind === "history" ? gone : empty;
  };
  host.run(60_000);
  assert.equal(host.loop.isHistoryGone, true);
});

test("a convicted writer does not shorten the pauses of a reader that lacks old batches", () => {
  const visits = (convicted: string): number => {
    const host = joiner([gone, gone, gone], { isWriter: false });
    host.sources = { ...host.sources, isTrusted: (source) => source !== convicted };
    for (let leaseS = 1; leaseS <= 60; leaseS++) {
      host.advance({ leaseS });
      host.run(60_000);
    }
    return host.sent("hops").length;
  };
  assert.ok(visits("w2") <= visits("nobody"));
});

test("requests for old batches that are gone back off to one per hour, but never stop", () => {
  const replies = [gone, gone, gone];
  const host = joiner(replies);
  host.run(2 * 3_600_000);
  const before = host.sent("history").length;
  host.run(2 * 3_600_000);
  assert.deepEqual([host.loop.isHistoryGone, host.sent("history").length - before], [true, 6]);

  replies[1] = replyWith({ kind: "new", bytes: 1000 }, 60_000);
  host.run(3_700_000);
  assert.ok(host.sent("history", "w1").length > before / 3 + 3);
  replies[2] = replies[1];
  host.run(180_000);
  assert.equal(host.loop.isHistoryGone, false);
});

test("a host that keeps no old batches requests none", () => {
  const host = new LoopHost();
  host.run(60_000);
  assert.deepEqual([host.sent("history"), host.loop.isHistoryGone], [[], false]);
});

test("a joiner waits for the only source of old batches, unless that one trickles them", () => {
  const minutesUntilGone = (bytes: number): number => {
    const host = joiner([gone, gone, replyWith({ kind: "new", bytes }, 2000)]);
    while (!host.loop.isHistoryGone && host.nowMs < 1_800_000) host.run(1000);
    return Math.floor(host.nowMs / 60_000);
  };
  assert.deepEqual([minutesUntilGone(128_000), minutesUntilGone(100)], [30, 10]);
});

test("a claim to lack old batches outlasts an outage of its source", () => {
  const replies = [gone, gone, silent];
  const host = joiner(replies);
  host.run(60_000);
  replies[0] = silent;
  host.run(600_000);
  assert.equal(host.loop.isHistoryGone, true);
});

test("a reader with configured sources needs only one of them to respond", () => {
  const host = new LoopHost({
    position: { isWriter: false, wantsHistory: true },
    sources: { committee: [], configured: ["c0", "c1", "c2"] },
  });
  host.respond = ({ source, item }) => {
    if (source !== "c0") return silent;
    return item.kind === "history" ? gone : empty;
  };
  host.run(60_000);
  assert.equal(host.loop.isHistoryGone, true);
});
