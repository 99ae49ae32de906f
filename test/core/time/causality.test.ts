// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/core/base/index.ts";
import { happenedBefore } from "../../../src/core/time/causality.ts";
import { type CausalEvent, chainBetween, vectorClocks } from "../../../src/core/time/index.ts";

/** Draws what some authors did, each after it had seen some of what the others did. */
function draw(random: Prng): CausalEvent[] {
  const events: CausalEvent[] = [];
  const last = new Map<number, CausalEvent>();
  for (let i = 0; i < 40; i++) {
    const author = random.below(5);
    const own = last.get(author);
    const seen = events.filter(() => random.below(8) === 0);
    const parents = [...(own === undefined ? [] : [own]), ...seen];
    const round = 1 + Math.max(0, ...parents.map((one) => one.round)) + random.below(2);
    const event = { key: `${i}`, author, round, parents: parents.map(({ key }) => key) };
    events.push(event);
    last.set(author, event);
  }
  return events;
}

test("A happened before B exactly if its vector clock is smaller, and then its round is smaller too", () => {
  let [before, apart] = [0, 0];
  for (let seed = 1; seed <= 200; seed++) {
    const events = draw(new Prng(seed));
    const clocks = vectorClocks(events);
    const byKey = new Map(events.map((event) => [event.key, event]));
    // The definition: there is a chain of references from B to A.
    const causes = new Map<string, Set<string>>();
    for (const { key, parents } of events)
      causes.set(key, new Set(parents.flatMap((one) => [one, ...(causes.get(one) ?? [])])));
    for (const a of events)
      for (const b of events) {
        const isCause = causes.get(b.key)?.has(a.key) === true;
        const [one, other] = [clocks.get(a.key), clocks.get(b.key)];
        assert.ok(one !== undefined && other !== undefined);
        assert.equal(happenedBefore(one, other), isCause, `seed ${seed}: ${a.key} and ${b.key}`);
        if (isCause) assert.ok(a.round < b.round);
        const chain = chainBetween(byKey, clocks, [a.key, b.key]);
        assert.deepEqual(
          [chain[0], chain.at(-1)],
          isCause || a === b ? [a, b] : [undefined, undefined],
        );
        for (const [i, event] of chain.entries())
          assert.ok(i === 0 || event.parents.includes(chain[i - 1]?.key ?? ""));
        before += Number(isCause);
        apart += Number(a !== b && !isCause && !happenedBefore(other, one));
      }
  }
  assert.ok(before > 10_000 && apart > 10_000, `${before} pairs in order, ${apart} concurrent`);
});
