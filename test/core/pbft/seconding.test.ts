// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import type { SignedBallot } from "../../../src/core/pbft/index.ts";
import { unanimous } from "../../../src/core/pbft/seconding.ts";

const vote = (author: number, digest: string, round = 0) =>
  ({ author, digest, round }) as SignedBallot;

test("a recovering writer seconds only what every intact writer has signed in its round", () => {
  const seconded = (...others: readonly SignedBallot[]) =>
    unanimous([vote(0, "a"), ...others], [Author(0), Author(1)], 0);
  assert.equal(seconded(vote(1, "a")), "a");
  assert.equal(seconded(), undefined);
  assert.equal(seconded(vote(1, "b")), undefined);
  assert.equal(seconded(vote(1, "a", 1)), undefined);
  assert.equal(seconded(vote(2, "a")), undefined, "a recovering writer does not count");
});
