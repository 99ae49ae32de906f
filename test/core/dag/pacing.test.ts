// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { LeaderWaitPolicy, RoundClock } from "../../../src/core/dag/pacing.ts";
import { tier } from "../../support/scope.ts";

const all = (n: number): Author[] => Array.from({ length: n - 1 }, (_, i) => Author(i + 1));

/** The view of writer 0 of `n`, with all peers reachable. */
function absenceOf(n: number, most: number): LeaderWaitPolicy {
  const absence = new LeaderWaitPolicy(n, most);
  absence.update(new Set(all(n)), all(n));
  return absence;
}

function awaitedOf(absence: LeaderWaitPolicy, n: number, round = 1): number[] {
  return all(n).filter((author) => absence.isAwaited(author, round));
}

describe("the writers for whose blocks a writer waits", () => {
  test("a writer that is much later than the others is not awaited until it is punctual", () => {
    const absence = absenceOf(4, 1);
    assert.deepEqual(awaitedOf(absence, 4), [1, 2, 3]);
    for (let i = 0; i < 20; i++)
      for (const author of all(4)) absence.onBlock(author, author === 3 ? 200 : 3);
    assert.deepEqual(awaitedOf(absence, 4), [1, 2]);
    for (let i = 0; i < 20; i++) for (const author of all(4)) absence.onBlock(author, 3);
    assert.deepEqual(awaitedOf(absence, 4), [1, 2, 3]);
  });

  test(
    "a writer that misses rounds repeatedly is not awaited for longer and longer",
    tier("ci"),
    () => {
      const absence = absenceOf(4, 1);
      const missedIn = (round: number): number => {
        absence.missed(Author(3), round);
        let until = round;
        while (!absence.isAwaited(Author(3), until)) until++;
        return until;
      };
      const first = missedIn(10);
      assert.equal(first, 10 + 256);
      const second = missedIn(first);
      assert.equal(second - first, 512, "twice as long if it misses a round at once again");
      const third = missedIn(second + 512);
      assert.equal(third - second - 512, 512, "the same if it took part for as long");
      assert.equal(
        missedIn(third + 5000) - third - 5000,
        256,
        "the minimum if it took part for long",
      );
      let round = third + 10_000;
      for (let i = 0; i < 20; i++) round = missedIn(round);
      assert.ok(missedIn(round) - round <= 8192, "never longer than 8192 rounds");
    },
  );

  test("once f writers are convicted, all others are awaited", () => {
    const absence = absenceOf(7, 2);
    absence.missed(Author(1), 5);
    absence.missed(Author(2), 5);
    assert.deepEqual(awaitedOf(absence, 7, 6), [3, 4, 5, 6]);
    absence.convict(new Set([Author(6)]));
    assert.deepEqual(awaitedOf(absence, 7, 6), [2, 3, 4, 5]);
    absence.convict(new Set([Author(5), Author(6)]));
    assert.deepEqual(awaitedOf(absence, 7, 6), [1, 2, 3, 4]);
  });

  test("of two candidates, the writer that misses rounds is left out before the late one", () => {
    const absence = absenceOf(4, 1);
    for (let i = 0; i < 30; i++) absence.onBlock(Author(1), 500);
    absence.missed(Author(2), 5);
    assert.deepEqual(awaitedOf(absence, 4, 6), [1, 3]);
    absence.missed(Author(3), 5);
    absence.missed(Author(3), 261);
    absence.missed(Author(2), 600);
    assert.deepEqual(
      awaitedOf(absence, 4, 601),
      [1, 2],
      "the one that missed rounds more often is left out",
    );
  });

  test("writers that are all far away do not count as late", () => {
    const absence = absenceOf(4, 1);
    for (let i = 0; i < 20; i++) {
      absence.onBlock(Author(1), 0);
      absence.onBlock(Author(2), 90);
      absence.onBlock(Author(3), 180);
    }
    assert.deepEqual(awaitedOf(absence, 4), [1, 2, 3]);
  });

  test("at most f writers are not awaited, unreachable ones before late ones", () => {
    for (const [n, most] of [
      [1, 0],
      [3, 0],
      [4, 1],
      [7, 2],
      [10, 3],
    ] as const) {
      const absence = absenceOf(n, most);
      for (let i = 0; i < 30; i++)
        for (const author of all(n)) absence.onBlock(author, author > most ? 0 : 500 + author);
      assert.equal(awaitedOf(absence, n).length, n - 1 - most, `${n} writers, f of them late`);
      const reachable = new Set(all(n).slice(0, -1));
      absence.update(reachable, all(n));
      const awaited = awaitedOf(absence, n);
      assert.equal(awaited.length, n - 1 - most, `${n} writers, one more unreachable`);
      if (most > 0)
        assert.equal(awaited.includes(n - 1), false, "the unreachable writer is not awaited");
    }
  });

  test("lateness counts from the quorum of a round, while the round is remembered", () => {
    const clock = new RoundClock(3);
    assert.equal(clock.lateness(1, 50), 0);
    for (const author of [0, 1, 2]) clock.observe(1, Author(author), 100);
    assert.equal(clock.lateness(1, 130), 30);
    assert.equal(clock.lateness(1, 90), 0);
    assert.equal(clock.lateness(2, 130), 0);
    for (let round = 2; round < 400; round++)
      for (const author of [0, 1, 2]) clock.observe(round, Author(author), 100 + round);
    assert.equal(clock.lateness(1, 1000), 0);
    assert.equal(clock.lateness(399, 600), 101);
  });
});
