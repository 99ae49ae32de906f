// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Prng } from "../../../src/core/base/index.ts";
import {
  gridSystem,
  type Members,
  mGridSystem,
  Probe,
  type QuorumKind,
  type QuorumSystem,
  thresholdSystem,
} from "../../../src/core/quorum/index.ts";
import { membersNeeded } from "../../../src/core/quorum/system.ts";

const kinds = ["dissemination", "masking", "opaque"] as const;
const range = (n: number): number[] => Array.from({ length: n }, (_, i) => i);
const nobody: Members = new Set();

/** A random quorum while up to f random members are down. */
function drawn(system: QuorumSystem, random: Prng): Members {
  const order = random.shuffled(range(system.n));
  const avoid = new Set(random.shuffled(range(system.n)).slice(0, random.below(system.f + 1)));
  const quorum = system.choose({ order, avoid, prefer: nobody });
  assert.ok(
    quorum !== undefined,
    `${system.name} of ${system.n} has a quorum with ${avoid.size} down`,
  );
  assert.ok(!quorum.some((one) => avoid.has(one)) && system.isQuorum(new Set(quorum)));
  return new Set(quorum);
}

/** Whether two quorums share enough members for the kind, whichever `f` members lie. */
function isEnoughShared(
  kind: QuorumKind,
  [a, b]: readonly [Members, Members],
  { f }: { f: number },
) {
  const shared = [...a].filter((one) => b.has(one)).length;
  if (kind === "dissemination") return shared > f;
  if (kind === "masking") return shared > 2 * f;
  // Honest members with the newest value outnumber liars and stale members together.
  return shared - f >= f + (b.size - shared);
}

describe("quorum systems", () => {
  test("thresholds up to 20 members: quorums share enough, and one is left with f down", () => {
    let checked = 0;
    for (const kind of kinds)
      for (let n = 1; n <= 20; n++)
        for (let f = 0; membersNeeded(kind, f) <= n; f++) {
          const { size } = thresholdSystem({ kind, n, f });
          // Two sets of that size with the smallest intersection.
          const first = new Set(range(n).slice(0, size));
          const last = new Set(range(n).slice(n - size));
          assert.ok(isEnoughShared(kind, [first, last], { f }), `${kind} ${n} ${f}`);
          assert.ok(size <= n - f, `${kind} ${n} ${f} has a quorum with f down`);
          const smaller = [
            new Set(range(n).slice(0, size - 1)),
            new Set(range(n).slice(n - size + 1)),
          ] as const;
          assert.ok(
            size === 1 || !isEnoughShared(kind, smaller, { f }),
            `${kind} ${n} ${f} is the smallest`,
          );
          checked++;
        }
    assert.ok(checked > 150);
    assert.throws(() => thresholdSystem({ kind: "masking", n: 4, f: 1 }));
  });

  test("availability is a probability, even for thousands of members", () => {
    const small = thresholdSystem({ kind: "dissemination", n: 4, f: 1 });
    assert.ok(Math.abs(small.availability(0.1) - (0.9 ** 4 + 4 * 0.1 * 0.9 ** 3)) < 1e-12);
    for (const p of [0, 0.1, 0.5, 1]) {
      const most = thresholdSystem({ kind: "dissemination", n: 5000, f: 100 }).availability(p);
      assert.ok(most >= 0 && most <= 1, `${p}: ${most}`);
    }
  });

  test("grids: any two quorums share enough, whichever members are down", () => {
    const random = new Prng(7);
    for (const make of [gridSystem, mGridSystem])
      for (const [n, f, kind] of [
        [16, 1, "masking"],
        [49, 1, "masking"],
        [49, 2, "dissemination"],
        [100, 2, "masking"],
        [100, 4, "dissemination"],
      ] as const) {
        const system = make({ kind, n, f });
        for (let i = 0; i < 300; i++)
          assert.ok(
            isEnoughShared(kind, [drawn(system, random), drawn(system, random)], { f }),
            `${system.name} ${n} ${f}`,
          );
      }
    assert.throws(() => gridSystem({ kind: "masking", n: 48, f: 1 }));
    assert.throws(() => gridSystem({ kind: "masking", n: 16, f: 2 }));
  });

  test("sizes equal those in the literature, and availability equals a full count", () => {
    const sizes = (n: number, f: number, kind: QuorumKind): number[] =>
      [gridSystem, mGridSystem, thresholdSystem].map((make) => make({ kind, n, f }).size);
    assert.deepEqual(sizes(49, 1, "masking"), [25, 24, 26]);
    assert.deepEqual(sizes(100, 2, "masking"), [55, 36, 53]);
    assert.equal(gridSystem({ kind: "dissemination", n: 100, f: 2 }).size, 37);
    const system = gridSystem({ kind: "dissemination", n: 9, f: 0 });
    let sum = 0;
    for (let alive = 0; alive < 2 ** 9; alive++) {
      const up = new Set(range(9).filter((i) => (alive >> i) % 2 === 1));
      if (system.isQuorum(up)) sum += 0.9 ** up.size * 0.1 ** (9 - up.size);
    }
    assert.ok(Math.abs(system.availability(0.1) - sum) < 1e-9);
    assert.ok(thresholdSystem({ kind: "dissemination", n: 4, f: 1 }).availability(0.01) > 0.999);
  });

  test("a probe asks one quorum, and replaces members that are silent", () => {
    const probe = new Probe(thresholdSystem({ kind: "dissemination", n: 7, f: 2 }), range(7));
    assert.deepEqual(probe.next(), [0, 1, 2, 3, 4]);
    assert.deepEqual(probe.next(), []);
    probe.onFailure(1);
    assert.deepEqual(probe.next(), [5]);
    for (const one of [0, 2, 3]) probe.onResponse(one);
    assert.ok(!probe.isDone);
    probe.onFailure(4);
    assert.deepEqual(probe.next(), [6]);
    probe.onFailure(5);
    assert.deepEqual(probe.next(), []);
    assert.ok(probe.isBlocked);
    // Silent members may answer late.
    for (const one of [4, 6]) probe.onResponse(one);
    assert.ok(probe.isDone && !probe.isBlocked);
    const grid = new Probe(gridSystem({ kind: "dissemination", n: 16, f: 1 }), range(16));
    const first = grid.next();
    for (const one of first.slice(1)) grid.onResponse(one);
    grid.onFailure(first[0] ?? 0);
    assert.ok(grid.next().length < first.length, "earlier answers are used again");
  });
});
