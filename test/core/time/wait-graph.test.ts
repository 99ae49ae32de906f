import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/core/base/index.ts";
import { findDeadlocked, type WaitNode } from "../../../src/core/time/index.ts";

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

/** Some workers that take locks of one another, and give them back, as chance has it. */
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

  /** Asks one worker after the other, while all of them go on. */
  asked(): Map<string, WaitNode & { readonly serial: number }> {
    const said = new Map<string, WaitNode & { readonly serial: number }>();
    for (let i = 0; i < 5; i++) {
      const found = this.waits.get(`${i}`);
      if (found !== undefined) said.set(`${i}`, found);
      for (let steps = this.#random.below(4); steps > 0; steps--) this.step();
    }
    return said;
  }
}

test("two rounds of questions that agree show no deadlock that never was, one round does", () => {
  let [phantoms, found, wrong] = [0, 0, 0];
  for (let seed = 1; seed <= 10_000; seed++) {
    const workers = new Workers(new Prng(seed));
    for (let i = 0; i < 6; i++) workers.step();
    const first = workers.asked();
    const between = findDeadlocked(workers.waits);
    const second = workers.asked();
    for (const name of findDeadlocked(first)) phantoms += between.has(name) ? 0 : 1;
    // A wait counts if it was the same in both rounds: then it existed between them.
    const same = [...first].filter(([name, { serial }]) => second.get(name)?.serial === serial);
    const isSettled = same.length === first.size && same.length === second.size;
    const stuck = isSettled ? findDeadlocked(new Map(same)) : new Set<string>();
    for (const name of stuck) wrong += between.has(name) ? 0 : 1;
    found += stuck.size;
  }
  assert.ok(phantoms > 100, `${phantoms} phantoms seen by a single round`);
  assert.ok(found > 1000, `${found} found`);
  assert.equal(wrong, 0);
});
