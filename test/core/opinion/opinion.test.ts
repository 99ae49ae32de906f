// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { Author } from "../../../src/core/base/index.ts";
import type { PhiAccrual } from "../../../src/core/opinion/detector.ts";
import {
  type DetectorChoice,
  defaultDetector,
  type Observation,
  type Opinion,
  PeerMonitor,
} from "../../../src/core/opinion/index.ts";
import { createDetector } from "../../../src/core/opinion/peer-monitor.ts";

type Kind = DetectorChoice["detector"];
const timed: readonly Kind[] = ["fixed", "adaptive"];
const all: readonly Kind[] = [...timed, "rounds", "manual"];

/** A detector, and observations of one host for it. */
class Trial {
  readonly detector: ReturnType<typeof createDetector>;

  constructor(kind: Kind, choice: Partial<DetectorChoice> = {}) {
    this.detector = createDetector({ ...defaultDetector, ...choice, detector: kind }, 0);
    this.see(0, { type: "link", isUp: true });
  }

  see(atMs: number, ...observations: readonly Observation[]): this {
    for (const observation of observations) this.detector.observe(observation, atMs);
    return this;
  }

  /** Plays rounds at a fixed rate. The host's block of each arrives `lateSinceMs` after the next round began. */
  rounds(from: number, to: number, { everyMs = 10_000, lateSinceMs = 0 } = {}): this {
    for (let round = from; round <= to; round++) {
      this.see(round * everyMs, { type: "round", round: round + 1 });
      this.see(round * everyMs + lateSinceMs, { type: "heard" }, { type: "block", round });
    }
    return this;
  }

  opinion(atMs: number): Opinion {
    return this.detector.judge(atMs).opinion;
  }
}

/** Checks that the judgement changes exactly at the wake time. Only a dead host may wake once more without a change. */
function assertExact(detector: Trial["detector"], atMs: number): number | undefined {
  const next = detector.nextMs(atMs);
  if (next === undefined) {
    assert.deepEqual(detector.judge(atMs + 1e9), detector.judge(atMs));
    return undefined;
  }
  assert.ok(next > atMs);
  assert.deepEqual(detector.judge(Math.max(atMs, next - 1)), detector.judge(atMs));
  if (detector.judge(atMs).opinion !== "dead")
    assert.notDeepEqual(detector.judge(next), detector.judge(atMs));
  return next;
}

describe("every detector", () => {
  for (const kind of all) {
    test(`${kind}: a punctual host is ok, and so is every host in an idle network`, () => {
      const trial = new Trial(kind);
      for (let round = 1; round <= 100; round++) {
        trial.rounds(round, round, { everyMs: 100 });
        assert.equal(trial.opinion(round * 100 + 50), "ok");
      }
      // No block is due: no host is late, and the detector does not wake.
      assert.equal(trial.opinion(1e12), "ok");
      assert.equal(trial.detector.nextMs(100 * 100 + 50), undefined);
      assert.equal(new Trial(kind).opinion(1e12), "ok");
    });
  }

  for (const kind of timed) {
    test(`${kind}: a silent host is suspected, then dead, and ok after its next blocks`, () => {
      const trial = new Trial(kind).rounds(1, 5);
      trial.see(60_000, { type: "round", round: 7 });
      const suspectedMs = assertExact(trial.detector, 60_000);
      assert.ok(suspectedMs !== undefined);
      assert.equal(trial.opinion(suspectedMs), "suspected");
      assert.equal(trial.detector.judge(suspectedMs).sinceMs, 60_000);
      // A host with a link is never dead before a probe went unanswered.
      assert.equal(trial.opinion(1e12), "suspected");
      trial.see(62_000, { type: "unanswered" });
      const deadMs = assertExact(trial.detector, 62_000);
      assert.equal(deadMs, 60_000 + defaultDetector.deadAfterMs, "30 s after its block was due");
      assert.equal(trial.opinion(deadMs), "dead");
      trial.see(95_000, { type: "heard" });
      assert.equal(trial.opinion(95_000), "suspected", "it answers, but its blocks are missing");
      trial.see(95_001, { type: "block", round: 6 });
      assert.equal(trial.opinion(1e12), "ok");
      assertExact(trial.detector, 90_001);
    });

    test(`${kind}: a host that lost its link is suspected, then dead, and ok once linked`, () => {
      const trial = new Trial(kind).rounds(1, 5);
      trial.see(55_000, { type: "link", isUp: false });
      const suspectedMs = assertExact(trial.detector, 55_000);
      assert.ok(suspectedMs !== undefined && suspectedMs > 55_000);
      const { opinion, code, sinceMs } = trial.detector.judge(suspectedMs);
      assert.deepEqual([opinion, code, sinceMs], ["suspected", "no-link", 55_000]);
      const deadMs = assertExact(trial.detector, suspectedMs);
      assert.equal(deadMs, 55_000 + defaultDetector.deadAfterMs);
      assert.equal(trial.opinion(deadMs), "dead");
      trial.see(deadMs + 1, { type: "link", isUp: true });
      assert.equal(trial.opinion(deadMs + 1), "ok");
    });

    test(`${kind}: wake times are exact after any observations`, async () => {
      await fc.assert(
        fc.property(sights, (seen) => {
          const trial = new Trial(kind, { suspectAfterMs: 700, deadAfterMs: 3000 });
          let atMs = 0;
          for (const { after, observation } of seen) {
            atMs += after;
            trial.see(atMs, observation);
            assertExact(trial.detector, atMs);
          }
          const opinions: Opinion[] = [trial.opinion(atMs)];
          for (let next = atMs; opinions.length < 9;) {
            const at = assertExact(trial.detector, next);
            if (at === undefined) return;
            next = at;
            opinions.push(trial.opinion(next));
          }
          assert.fail(`the detector wakes for ever: ${opinions}`);
        }),
        { numRuns: 2000 },
      );
    });
  }
});

const round = fc.integer({ min: 1, max: 12 });
const sights = fc.array(
  fc.record({
    after: fc.oneof(fc.nat(200), fc.nat(5000)),
    observation: fc.oneof<fc.Arbitrary<Observation>[]>(
      fc.record({ type: fc.constant("block" as const), round }),
      fc.record({ type: fc.constant("round" as const), round }),
      fc.constant({ type: "heard" as const }),
      fc.constant({ type: "unanswered" as const }),
      fc.record({ type: fc.constant("link" as const), isUp: fc.boolean() }),
    ),
  }),
  { maxLength: 30 },
);

describe("each detector", () => {
  test("fixed: a late host is suspected exactly at the time-out", () => {
    const trial = new Trial("fixed", { suspectAfterMs: 400 }).rounds(1, 3);
    trial.see(40_000, { type: "round", round: 5 });
    assert.deepEqual([trial.opinion(40_399), trial.opinion(40_400)], ["ok", "suspected"]);
    assert.equal(trial.detector.judge(40_400).code, "no-block");
  });

  test("fixed: a late host that loses its link counts as late since its block was due", () => {
    const trial = new Trial("fixed").rounds(1, 3).see(40_000, { type: "round", round: 5 });
    trial.see(40_400, { type: "link", isUp: false });
    const { opinion, sinceMs } = trial.detector.judge(41_000);
    assert.deepEqual([opinion, sinceMs], ["suspected", 40_000]);
  });

  test("phi: the time-out adapts to a host that is always late, a fixed one does not", () => {
    const lateSinceMs = 1500;
    const punctual = new Trial("adaptive").rounds(1, 400).detector as PhiAccrual;
    const limitMs = punctual.waitLimitMs;
    assert.ok(limitMs > 300 && limitMs < 1000, `${limitMs} ms for a punctual host`);
    assert.ok(
      3 * limitMs > lateSinceMs,
      "the host is less than three times as late as a punctual one may be",
    );
    const late = new Trial("adaptive").rounds(1, 400, { lateSinceMs });
    const fixed = new Trial("fixed").rounds(1, 400, { lateSinceMs });
    for (const trial of [late, fixed]) trial.see(5_000_000, { type: "round", round: 402 });
    assert.equal(late.opinion(5_000_000 + lateSinceMs), "ok");
    assert.equal(late.opinion(5_000_000 + 3 * limitMs), "ok");
    assert.equal(fixed.opinion(5_000_000 + lateSinceMs), "suspected");
    const { waitLimitMs } = late.detector as PhiAccrual;
    assert.ok(
      waitLimitMs < 2 * lateSinceMs + limitMs,
      `${waitLimitMs} ms: it is suspected in the end`,
    );
    assert.equal(late.opinion(5_000_000 + waitLimitMs), "suspected");
  });

  test("phi: φ is the threshold at the wait limit, and rises with the wait", async () => {
    for (const phi of [1, 3, 8, 12]) {
      const detector = new Trial("adaptive", { phi }).rounds(1, 50, { lateSinceMs: 70 })
        .detector as PhiAccrual;
      assert.ok(Math.abs(detector.phi(detector.waitLimitMs) - phi) < 1e-6);
      await fc.assert(
        fc.property(fc.nat(5000), fc.integer({ min: 1, max: 500 }), (wait, more) =>
          assert.ok(detector.phi(wait) < detector.phi(wait + more) || detector.phi(wait) > 300),
        ),
      );
    }
  });

  /** Plays ten bursts of 200 blocks, whose first block is late. Returns the number of suspicions. */
  function suspicionsIn(trial: Trial, lateMs: number): number {
    let suspicions = 0;
    for (let burst = 1; burst <= 10; burst++) {
      const atMs = burst * 6000;
      trial.see(atMs, { type: "round", round: burst * 200 + 1 });
      if (trial.opinion(atMs + lateMs) !== "ok") suspicions++;
      for (let i = 1; i <= 200; i++)
        trial.see(atMs + lateMs, { type: "block", round: (burst - 1) * 200 + i });
    }
    return suspicions;
  }

  test("phi: a host behind a full link is suspected once, and one that drips every time", () => {
    const [full, dripping] = [1000, 3500].map((ms) => suspicionsIn(new Trial("adaptive"), ms));
    assert.deepEqual({ full, dripping }, { full: 1, dripping: 10 });
  });

  test("phi: false suspicions protect no host that falls silent or loses its link", () => {
    const [silent, unlinked] = [new Trial("adaptive"), new Trial("adaptive")] as const;
    for (const trial of [silent, unlinked]) suspicionsIn(trial, 1000);
    silent.see(62_000, { type: "round", round: 2002 });
    assert.deepEqual([silent.opinion(64_000), silent.opinion(65_000)], ["ok", "suspected"]);
    unlinked.see(62_000, { type: "link", isUp: false });
    assert.equal(unlinked.opinion(63_000), "suspected");
  });

  test("phi: slow rounds lengthen the wait for a linked host, up to a limit", () => {
    const waitMs = (everyMs: number, observation: Observation): number => {
      const [trial, atMs] = [new Trial("adaptive").rounds(1, 20, { everyMs }), 21 * everyMs];
      return Math.round((trial.see(atMs, observation).detector.nextMs(atMs) ?? 0) - atMs);
    };
    const late = { type: "round", round: 22 } as const;
    const usualMs = waitMs(5, late);
    assert.ok(usualMs < 600);
    assert.deepEqual([waitMs(100, late), waitMs(2000, late)], [3200, 8000]);
    assert.equal(waitMs(60_000, late), usualMs, "such rounds are idle, not slow");
    assert.equal(waitMs(2000, { type: "link", isUp: false }), usualMs);
  });

  test("phi: idle hours between bursts do not change the wait limit", () => {
    const busy = new Trial("adaptive").rounds(1, 200, { everyMs: 100, lateSinceMs: 20 });
    const idle = new Trial("adaptive").rounds(1, 200, { everyMs: 3_600_000, lateSinceMs: 20 });
    const [a, b] = [busy, idle].map(({ detector }) => (detector as PhiAccrual).waitLimitMs);
    assert.equal(a, b);
  });

  test("rounds: only missed rounds count, not time, and a host that answers is not dead", () => {
    const trial = new Trial("rounds").rounds(1, 5);
    const { suspectAfterRounds: suspect, deadAfterRounds: dead } = defaultDetector;
    const at = (lag: number): Opinion =>
      trial.see(51_000, { type: "round", round: 5 + lag }).opinion(51_000);
    assert.deepEqual([at(suspect - 1), at(suspect)], ["ok", "suspected"]);
    assert.equal(trial.opinion(1e12), "suspected");
    assert.equal(at(dead), "suspected");
    trial.see(52_000, { type: "unanswered" });
    assert.equal(trial.opinion(52_000), "dead");
    trial.see(53_000, { type: "heard" });
    assert.equal(trial.opinion(53_000), "suspected");
    trial.see(53_000, { type: "block", round: 4 + dead });
    assert.equal(trial.opinion(53_000), "ok");
  });

  test("rounds: a host is dead after enough missed rounds and an unanswered probe", () => {
    const { deadAfterRounds: dead } = defaultDetector;
    const trial = new Trial("rounds").rounds(1, 5).see(52_000, { type: "unanswered" });
    trial.see(52_000, { type: "round", round: 5 + dead - 1 });
    assert.equal(trial.opinion(52_000), "suspected");
    trial.see(52_000, { type: "round", round: 5 + dead });
    assert.equal(trial.opinion(52_000), "dead");
  });

  test("manual: the detector has no opinion of its own", () => {
    const trial = new Trial("manual").rounds(1, 5).see(60_000, { type: "round", round: 9999 });
    trial.see(60_000, { type: "unanswered" }, { type: "link", isUp: false });
    assert.deepEqual([trial.opinion(1e12), trial.detector.nextMs(60_000)], ["ok", undefined]);
  });
});

describe("the watch over all others", () => {
  const others = [1, 2, 3].map(Author);
  const watchOf = (choice: Partial<DetectorChoice> = {}) => {
    const watch = new PeerMonitor({
      others,
      choice: { ...defaultDetector, detector: "fixed", ...choice },
      atMs: 0,
    });
    watch.onLinks(new Set(others), 0);
    return watch;
  };
  const bring = (
    watch: PeerMonitor,
    authors: readonly number[],
    rounds: number,
    atMs: number,
  ): void => {
    for (const author of authors)
      watch.observe(Author(author), { type: "block", round: rounds }, atMs);
  };

  test("only linked hosts with a missing block are probed, and unanswered probes count", () => {
    const watch = watchOf();
    watch.onLinks(new Set([1, 3].map(Author)), 0);
    watch.onRound(5, 0);
    bring(watch, [1], 4, 0);
    assert.deepEqual(watch.poll(999).probe, []);
    const unanswered = [1000, 1999, 2000, 3000].map((atMs) => {
      const { probe } = watch.poll(atMs);
      assert.deepEqual(probe, atMs === 1999 ? [] : [3], `${atMs}`);
      return watch.reasonFor(Author(3), 0).unanswered;
    });
    assert.deepEqual(unanswered, [0, 0, 1, 2], "the last probe may still be answered");
    watch.observe(Author(3), { type: "heard" }, 3500);
    watch.poll(4000);
    assert.equal(watch.reasonFor(Author(3), 0).unanswered, 0);
    bring(watch, [3], 4, 4100);
    assert.deepEqual(watch.poll(1e9).probe, [], "an idle network needs no probes");
  });

  test("the watch wakes exactly when a probe or a change of opinion is due", () => {
    for (const detector of all) {
      const watch = watchOf({ detector, suspectAfterMs: 700, deadAfterMs: 2500 });
      assert.equal(watch.wakeAtMs(0), undefined);
      watch.onRound(5, 0);
      bring(watch, [1, 2], 4, 0);
      watch.poll(0);
      for (let atMs = 0; atMs < 4000;) {
        const next = watch.wakeAtMs(atMs);
        assert.ok(next !== undefined && next > atMs);
        const idle = watch.poll(Math.max(atMs, next - 1));
        assert.deepEqual([...idle.changed, ...idle.probe], [], `${detector} before ${next}`);
        const due = watch.poll(next);
        assert.deepEqual([...new Set([...due.changed, ...due.probe])], [3], `${detector} ${next}`);
        atMs = next;
      }
      assert.equal(watch.opinionOn(Author(3)), timed.includes(detector) ? "dead" : "ok");
    }
  });

  test("the operator's opinion overrides the detector's until it is withdrawn", () => {
    const watch = watchOf();
    watch.poll(10);
    watch.override(Author(2), "dead", 20);
    assert.deepEqual(watch.poll(20).changed, [2]);
    assert.deepEqual(watch.poll(21).changed, []);
    assert.equal(watch.opinionOn(Author(2)), "dead");
    const reason = { code: "operator", sinceMs: 1020, rounds: 0, unanswered: 0 };
    assert.deepEqual(watch.reasonFor(Author(2), 1000), reason);
    watch.override(Author(3), "ok", 30);
    watch.onRound(9, 30);
    watch.poll(5000);
    assert.deepEqual(
      others.map((author) => watch.opinionOn(author)),
      ["suspected", "dead", "ok"],
    );
    watch.override(Author(3), undefined, 5001);
    assert.deepEqual(watch.poll(5001).changed, [3]);
    assert.equal(watch.opinionOn(Author(3)), "suspected");
    watch.override(Author(9), "dead", 0);
    assert.equal(watch.opinionOn(Author(9)), "ok", "the watch has no opinion on unknown hosts");
  });

  test("dead hosts are shunned first, then those that are late the longest", () => {
    const watch = watchOf({ suspectAfterMs: 100, deadAfterMs: 1e9 });
    bring(watch, [1], 8, 0);
    watch.onRound(9, 0);
    bring(watch, [1], 9, 50);
    watch.observe(Author(2), { type: "block", round: 5 }, 300);
    watch.poll(90);
    assert.deepEqual(watch.shunned, []);
    watch.poll(1000);
    assert.deepEqual(watch.shunned, [3, 2]);
    watch.onRound(11, 1000);
    watch.poll(2000);
    assert.deepEqual(watch.shunned, [3, 2, 1]);
    watch.override(Author(1), "dead", 2000);
    watch.poll(2000);
    assert.deepEqual(watch.shunned, [1, 3, 2]);
  });

  test("a reason has the POSIX time, the missed rounds and the unanswered probes", () => {
    const watch = watchOf();
    watch.observe(Author(2), { type: "block", round: 8 }, 0);
    watch.onRound(421, 5000);
    watch.poll(6000);
    watch.poll(7000);
    const reason = { code: "no-block", sinceMs: 1_000_005_000, rounds: 412, unanswered: 1 };
    assert.deepEqual(watch.reasonFor(Author(2), 1_000_000_000), reason);
    assert.equal(watch.reasonFor(Author(2), 1_000_000_000).rounds, 412);
  });
});
