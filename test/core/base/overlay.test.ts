// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { KeySpaceMap, Overlay } from "../../../src/core/base/index.ts";
import { tier } from "../../support/scope.ts";

const key = fc.tuple(fc.constantFrom("a", "b", "n"), fc.nat(20)).map(([kind, n]) => `${kind}/${n}`);
const entry = fc.tuple(key, fc.option(fc.nat(9), { nil: undefined }));
/** Small parts, which the overlay copies, and large ones, which it adopts. */
const part = fc.oneof(
  { weight: 5, arbitrary: fc.array(entry, { maxLength: 8 }) },
  {
    weight: 1,
    arbitrary: fc.tuple(fc.array(entry, { maxLength: 8 }), fc.boolean()).map(([own, isKinded]) => {
      const map = isKinded ? new KeySpaceMap<number | undefined>() : new Map();
      for (let i = 0; i < 5000; i++) map.set(`x/${i}`, 1);
      for (const [name, value] of own) map.set(name, value);
      return map as Map<string, number | undefined>;
    }),
  },
);

test(
  "property: an overlay returns the newest value of each key, copied or adopted",
  tier("ci"),
  async () => {
    await fc.assert(
      fc.property(fc.array(part, { maxLength: 8 }), key, key, (parts, start, end) => {
        const overlay = new Overlay<number | undefined>();
        const model = new Map<string, number | undefined>();
        for (const each of parts) {
          const before = new Map(each);
          overlay.add(each);
          for (const [name, value] of before) model.set(name, value);
        }
        for (const [name, value] of model) assert.equal(overlay.layerWith(name)?.get(name), value);
        assert.equal(overlay.layerWith("y/1"), undefined);
        const sorted = (map: Iterable<readonly [string, number | undefined]>): unknown =>
          [...map].sort(([a], [b]) => (a < b ? -1 : 1));
        const between = [...model].filter(([name]) => name >= start && name < end);
        assert.deepEqual(sorted(overlay.between(start, end)), sorted(between));
        assert.deepEqual(sorted(new Map(overlay.entries())), sorted(model));
        assert.ok(overlay.size >= model.size);
        overlay.clear();
        assert.deepEqual([overlay.size, ...overlay.entries()], [0]);
      }),
      { numRuns: 200 },
    );
  },
);

test("a range over a large batch has all keys of its kind, each with its last value", () => {
  const batch = new KeySpaceMap<number>();
  for (let i = 0; i < 5000; i++) batch.set(`x/${i}`, i);
  batch.set("a/1", 1).set("a/2", 2).set("a/1", 3);
  assert.throws(() => batch.delete("a/2"), /no value/);
  const overlay = new Overlay<number>();
  overlay.add(batch);
  assert.deepEqual(Object.fromEntries(overlay.between("a/", "a0")), { "a/1": 3, "a/2": 2 });
});
