// Tier: ci
import assert from "node:assert/strict";
import { test } from "node:test";
import { exploreAgreement } from "../../../sim/index.ts";

// Writers 0, 1 and 2 lead the three rounds.
for (const byzantine of [0, 1, 2, 3])
  test(`four writers agree in every state of three rounds, if writer ${byzantine} is Byzantine`, (t) => {
    const { states, decided, failure } = exploreAgreement({
      writers: 4,
      byzantine: [byzantine],
      rounds: 3,
    });
    t.diagnostic(`${states} states, ${decided} with a decision`);
    assert.equal(failure, undefined);
    assert.ok(decided > 100 && states > decided, `${states} states, ${decided} with a decision`);
  });

test("two Byzantine writers of four can make the others disagree", () => {
  const { failure } = exploreAgreement({ writers: 4, byzantine: [1, 3], rounds: 2 });
  assert.match(failure ?? "", /^two headers can be decided/);
});
