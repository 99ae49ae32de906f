// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { checkAge } from "../../../src/app/client/verify/index.ts";

const signedS = 1_800_000_000;

/** What a client says of a state that a quorum signed at `signedS`, when its clock shows `nowS`. */
function said(nowS: number, options: { maxAgeS: number; seenS?: number }): string {
  const now = Date.now;
  Date.now = () => nowS * 1000;
  try {
    checkAge({ height: 3, leaseS: signedS }, { seenS: 0, ...options });
    return "accepted";
  } catch (error) {
    return (error as { code: string }).code;
  } finally {
    Date.now = now;
  }
}

describe("the age of the newest state", () => {
  test("is at most what the client allows", () => {
    assert.equal(said(signedS + 60, { maxAgeS: 60 }), "accepted");
    assert.equal(said(signedS + 61, { maxAgeS: 60 }), "STALE");
    assert.equal(said(signedS + 1e9, { maxAgeS: Number.POSITIVE_INFINITY }), "accepted");
  });

  test("is unknown to a clock that is behind the signatures of a quorum", () => {
    const year = 365 * 86_400;
    assert.equal(said(signedS - year, { maxAgeS: 60 }), "CLOCK_WRONG");
    assert.equal(said(signedS - 7, { maxAgeS: 60 }), "CLOCK_WRONG");
    assert.equal(said(signedS - 6, { maxAgeS: 60 }), "accepted", "no two clocks agree exactly");
    assert.equal(said(signedS - 7200, { maxAgeS: 86_400 }), "accepted");
    assert.equal(said(signedS - year, { maxAgeS: Number.POSITIVE_INFINITY }), "accepted");
  });

  test("counts from the newest signatures seen before, not only from a slow clock", () => {
    const seenS = signedS + 102;
    assert.equal(said(signedS + 98, { maxAgeS: 60, seenS }), "STALE");
    assert.equal(said(signedS, { maxAgeS: 60, seenS }), "CLOCK_WRONG");
  });
});
