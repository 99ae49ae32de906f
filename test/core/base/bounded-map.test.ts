// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as fc from "fast-check";
import { BoundedMap, BoundedSet, InvariantError } from "../../../src/core/base/index.ts";

const evictions = ["oldest", "least-recent", "all"] as const;
type Eviction = (typeof evictions)[number];

interface Row {
  readonly key: number;
  value: number | undefined;
  /** The tick of its insertion or, with `least-recent`, of its last use. */
  stamp: number;
}

/** The reference: a list of entries with timestamps, of which the lowest is evicted. */
class Model {
  readonly #max: number;
  readonly #eviction: Eviction;
  #rows: Row[] = [];
  #tick = 0;

  constructor(max: number, eviction: Eviction) {
    this.#max = max;
    this.#eviction = eviction;
  }

  /** The entries, next victim first. */
  get entries(): [number, number | undefined][] {
    return this.#rows.toSorted((a, b) => a.stamp - b.stamp).map(({ key, value }) => [key, value]);
  }

  #use(key: number): Row | undefined {
    const row = this.#rows.find((other) => other.key === key);
    if (row !== undefined && this.#eviction === "least-recent") row.stamp = ++this.#tick;
    return row;
  }

  has(key: number): boolean {
    return this.#rows.some((row) => row.key === key);
  }

  get(key: number): number | undefined {
    return this.#use(key)?.value;
  }

  set(key: number, value: number | undefined): void {
    const row = this.#use(key);
    if (row !== undefined) {
      row.value = value;
      return;
    }
    if (this.#rows.length === this.#max) {
      const lowest = Math.min(...this.#rows.map(({ stamp }) => stamp));
      this.#rows = this.#eviction === "all" ? [] : this.#rows.filter(({ stamp }) => stamp > lowest);
    }
    this.#rows.push({ key, value, stamp: ++this.#tick });
  }

  delete(key: number): boolean {
    const wasPresent = this.has(key);
    this.#rows = this.#rows.filter((row) => row.key !== key);
    return wasPresent;
  }

  clear(): void {
    this.#rows = [];
  }
}

const capacity = fc.integer({ min: 1, max: 4 });
/** Few keys and mostly writes, so that the collection is often full and keys return. */
const calls = fc.array(
  fc.record({
    method: fc.oneof(
      { weight: 10, arbitrary: fc.constant("set" as const) },
      { weight: 10, arbitrary: fc.constantFrom("get" as const, "has" as const, "delete" as const) },
      { weight: 1, arbitrary: fc.constant("clear" as const) },
    ),
    key: fc.nat(6),
    value: fc.option(fc.nat(99), { nil: undefined }),
  }),
  { maxLength: 80, size: "max" },
);

for (const eviction of evictions)
  describe(`eviction "${eviction}"`, () => {
    test("a bounded map matches the model after every call", async () => {
      await fc.assert(
        fc.property(capacity, calls, (max, sequence) => {
          const map = new BoundedMap<number, number | undefined>(max, eviction);
          const model = new Model(max, eviction);
          for (const { method, key, value } of sequence) {
            assert.equal(map[method](key, value), model[method](key, value));
            const { entries } = model;
            assert.deepEqual([...map], entries);
            assert.deepEqual([...map.keys()], [...new Map(entries).keys()]);
            assert.deepEqual([...map.values()], [...new Map(entries).values()]);
            assert.equal(map.size, entries.length);
          }
        }),
      );
    });

    test("a bounded set matches the keys of the model after every call", async () => {
      await fc.assert(
        fc.property(capacity, calls, (max, sequence) => {
          const set = new BoundedSet<number>(max, eviction);
          const model = new Model(max, eviction);
          for (const { method, key } of sequence) {
            if (method === "set") assert.equal(set.add(key), model.set(key, 0));
            else if (method !== "get") assert.equal(set[method](key), model[method](key));
            assert.deepEqual([...set], [...new Map(model.entries).keys()]);
            assert.equal(set.size, model.entries.length);
          }
        }),
      );
    });
  });

test("the three eviction orders keep different keys after the same calls", () => {
  const survivors = evictions.map((eviction) => {
    const map = new BoundedMap<string, number>(2, eviction);
    map.set("a", 1);
    map.set("b", 2);
    map.get("a");
    map.set("c", 3);
    return [...map.keys()].join("");
  });
  assert.deepEqual(survivors, ["bc", "ac", "c"]);
});

test("the capacity must be a positive integer", () => {
  for (const max of [0, -1, 1.5, Number.NaN, Number.POSITIVE_INFINITY])
    assert.throws(() => new BoundedMap(max, "oldest"), InvariantError);
});
