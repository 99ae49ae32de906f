// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import {
  empty,
  LoopHost,
  namesOf,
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
    host.run(200_000);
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
  assert.deepEqual([minutesUntilGone(128_000), minutesUntilGone(100)], [30, 2]);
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

test("old batches never count as gone while one honest source keeps them", async () => {
  const others = fc.constantFrom(gone, gone, gone, empty, sick, silent, trickling);
  // A line of 64 kB/s or more. The host's own disk may fail at any response, or another source may overtake it.
  const responses = fc.record({
    bytes: fc.integer({ min: 16_000, max: 8_000_000 }),
    rate: fc.constantFrom(64, 1000),
    kind: fc.constantFrom("new", "new", "discarded", "overtaken"),
  });
  const worlds = fc.record({
    others: fc.array(others, { minLength: 2, maxLength: 12 }),
    responses: fc.array(responses, { minLength: 1, maxLength: 8 }),
    seed: fc.nat(),
  });
  await fc.assert(
    fc.property(worlds, ({ others, responses, seed }) => {
      const committee = namesOf("w", others.length + 1);
      const sources = { committee, faults: { f: Math.floor(committee.length / 3), c: 0 } };
      const host = new LoopHost({ seed, sources, position: { wantsHistory: true } });
      let count = 0;
      host.respond = ({ source, item }) => {
        if (item.kind !== "history") return empty;
        const other = others[Number(source.slice(1))];
        if (other !== undefined) return other;
        const { bytes, rate, kind } = responses[count++ % responses.length] ?? assert.fail();
        return replyWith(kind === "new" ? { kind, bytes } : { kind }, bytes / rate);
      };
      while (host.nowMs < 400_000) {
        host.run(1000);
        assert.equal(host.loop.isHistoryGone, false, `after ${host.nowMs} ms`);
      }
    }),
    { numRuns: 40 },
  );
});

test("the only source of old batches gets its turns without pauses", () => {
  const sources = { committee: namesOf("w", 12), faults: { f: 4, c: 0 } };
  const host = new LoopHost({ sources, position: { wantsHistory: true } });
  host.respond = ({ source, item }) => {
    if (item.kind !== "history") return empty;
    return source === "w0" ? replyWith({ kind: "new", bytes: 128_000 }, 2000) : gone;
  };
  host.run(60_000);
  assert.ok(host.sent("history", "w0").length > 20);
});
