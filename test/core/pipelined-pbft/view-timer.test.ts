// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author, type Digest } from "../../../src/core/base/index.ts";
import type { PbftConfig } from "../../../src/core/pipelined-pbft/config.ts";
import { ViewTimer } from "../../../src/core/pipelined-pbft/view-timer.ts";

const config: PbftConfig = {
  group: "a".repeat(64) as Digest,
  epoch: 0,
  keys: [],
  f: 1,
  quorum: 3,
  startMs: 0,
  batchesBefore: 0,
  genesisDigest: "0".repeat(64) as Digest,
  votes: "to-everybody",
};
const pacing = { leaderTimeoutMs: 100, minRoundMs: 50 };
const all = new Set([0, 1, 2, 3].map(Author));

/** A view with a request that waits since the start. `left`: the later views for which other writers left it. */
const standing = (view: number, left: readonly number[] = []) => ({
  view,
  isActive: true,
  primary: Author(view % 4),
  wantedUntil: 0,
  chain: { accepted: { index: 0 } },
  requests: { oldest: { sinceMs: 0 } },
  viewChanges: {
    from: (least: number) => left.filter((one) => one >= least).map((one) => ({ view: one })),
  },
});

describe("a view", () => {
  test("the time-out doubles after a view without progress, and progress resets it", () => {
    const timer = new ViewTimer(config, pacing);
    let monotonicMs = 0;
    const lasts = (view: number): number => {
      const beganMs = monotonicMs;
      for (;;) {
        const { view: next, wakeAtMs } = timer.poll(standing(view), {
          reachable: all,
          monotonicMs,
        });
        if (next !== undefined) return monotonicMs - beganMs;
        assert.ok(wakeAtMs !== undefined && wakeAtMs > monotonicMs, "it wakes again, later");
        monotonicMs = wakeAtMs;
      }
    };
    const first = lasts(0);
    assert.deepEqual([lasts(1), lasts(2), lasts(3)], [2 * first, 4 * first, 8 * first]);
    timer.onProgress();
    assert.equal(lasts(4), first);
  });

  test("each batch that is wanted without payload has a timeout of its own", () => {
    const timer = new ViewTimer(config, pacing);
    const nudged = { ...standing(0), wantedUntil: 18, requests: { oldest: undefined } };
    const pollAt = (monotonicMs: number) =>
      timer.poll(nudged, { reachable: all, monotonicMs }).view;
    pollAt(0);
    timer.onProgress();
    assert.deepEqual([pollAt(300), pollAt(699), pollAt(700)], [undefined, undefined, 1]);
  });

  test("a host follows f+1 writers to the lowest view that one of them needs, and never f", () => {
    const next = (left: readonly number[]): number | undefined =>
      new ViewTimer(config, pacing).poll(standing(2, left), { reachable: all, monotonicMs: 1 })
        .view;
    assert.equal(next([1_000_000]), undefined);
    assert.equal(next([3, 1_000_000]), 3);
    assert.equal(
      next([2, 1]),
      undefined,
      "view changes for the present view or earlier ones do not count",
    );
  });
});
