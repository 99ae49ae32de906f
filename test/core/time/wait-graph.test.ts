// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { collectUntilStable } from "../../../src/app/client/health/collect-until-stable.ts";
import { Prng } from "../../../src/core/base/index.ts";
import { findDeadlocked, type WaitNode } from "../../../src/core/time/index.ts";
import { tier } from "../../support/scope.ts";

const graph = (waits: Readonly<Record<string, WaitNode>>): string[] =>
  [...findDeadlocked(new Map(Object.entries(waits)))].sort();
const all = (...on: string[]): WaitNode => ({ needs: on.length, on });
const any = (...on: string[]): WaitNode => ({ needs: 1, on });

test("a cycle blocks those that need all, and a knot those that need any", () => {
  assert.deepEqual(graph({ a: all("b"), b: all("c"), c: all("a"), d: all("e") }), ["a", "b", "c"]);
  assert.deepEqual(graph({ a: any("b", "e"), b: any("a") }), [], "e can end it");
  assert.deepEqual(graph({ a: any("b", "c"), b: any("a"), c: any("b"), d: any("a") }), [
    "a",
    "b",
    "c",
    "d",
  ]);
  assert.deepEqual(graph({ a: { needs: 2, on: ["b", "c", "d"] }, b: all("a") }), []);
  assert.deepEqual(graph({ a: any() }), ["a"], "nobody has what it waits for");
});

/** Workers that take and release one another's locks at random. */
class Workers {
  readonly #random: Prng;
  /** Worker → what it waits for, with the number of that wait. */
  readonly waits = new Map<string, WaitNode & { readonly serial: number }>();
  #serial = 0;

  constructor(random: Prng) {
    this.#random = random;
  }

  /** One of them begins or ends a wait. A wait for a knot never ends. */
  step(): void {
    const name = `${this.#random.below(5)}`;
    if (this.waits.has(name)) {
      if (!findDeadlocked(this.waits).has(name) && this.#random.below(2) === 0)
        this.waits.delete(name);
      return;
    }
    const on = [0, 1, 2, 3, 4]
      .map(String)
      .filter((one) => one !== name && this.#random.below(3) === 0);
    if (on.length === 0) return;
    this.waits.set(name, { needs: 1 + this.#random.below(on.length), on, serial: ++this.#serial });
  }

  /** Collects the report of one worker after another, while all of them keep running. */
  collect(): Map<string, WaitNode & { readonly serial: number }> {
    const reports = new Map<string, WaitNode & { readonly serial: number }>();
    for (let i = 0; i < 5; i++) {
      const found = this.waits.get(`${i}`);
      if (found !== undefined) reports.set(`${i}`, found);
      for (let steps = this.#random.below(4); steps > 0; steps--) this.step();
    }
    return reports;
  }
}

test(
  "two rounds of reports that agree show no phantom deadlock, but a single round does",
  tier("ci"),
  async () => {
    let [phantoms, found, wrong] = [0, 0, 0];
    for (let seed = 1; seed <= 10_000; seed++) {
      const workers = new Workers(new Prng(seed));
      for (let i = 0; i < 6; i++) workers.step();
      const { latest, isSettled } = await collectUntilStable(
        async () => {
          const before = findDeadlocked(workers.waits);
          const reports = workers.collect();
          const after = findDeadlocked(workers.waits);
          const reported = [...findDeadlocked(reports)];
          phantoms += reported.filter((name) => !after.has(name)).length;
          return { reports, reported, before };
        },
        ({ reports }) => JSON.stringify([...reports]),
      );
      if (!isSettled) continue;
      // Each reported deadlock must have existed between the last two rounds.
      wrong += latest.reported.filter((name) => !latest.before.has(name)).length;
      found += latest.reported.length;
    }
    assert.ok(phantoms > 100, `${phantoms} phantoms seen by a single round`);
    assert.ok(found > 1000, `${found} found`);
    assert.equal(wrong, 0);
  },
);

test("reports that keep changing are returned as unsettled after five rounds", async () => {
  let rounds = 0;
  const outcome = await collectUntilStable(async () => ++rounds, String);
  assert.deepEqual(outcome, { latest: 5, isSettled: false });
});
