// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { test } from "node:test";
import * as fc from "fast-check";
import { evaluate, lagrangeCoefficientsAt, weightedSum } from "../../../src/core/secret/gf256.ts";
import { restoreSecret, type SecretShare, splitSecret } from "../../../src/core/secret/index.ts";

const secret = Buffer.from("the key of an administrator");
const split = (needs: number, of: number) => splitSecret(secret, { needs, of }, randomBytes);
const textOf = (shares: readonly SecretShare[]): string => {
  const joined = restoreSecret(shares);
  if (!joined.ok) return joined.error.code;
  return `${Buffer.from(joined.value.secret)}; wrong: ${joined.value.wrong.map(({ number }) => number).join()}`;
};
const forged = (share: SecretShare): SecretShare => ({
  ...share,
  bytes: share.bytes.map((byte, i) => (i % 7 === 3 ? byte ^ 1 : byte)),
});

test("a polynomial through some of its points is the same one", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 6 }), fc.nat(255), (coefficients, at) => {
      const places = Array.from(coefficients, (_, i) => i + 1);
      const values = places.map((place) => evaluate([...coefficients], place));
      assert.equal(
        weightedSum(lagrangeCoefficientsAt(places, at), values),
        evaluate([...coefficients], at),
      );
    }),
  );
});

test("any three of five shares restore the secret, and two do not", () => {
  const shares = split(3, 5);
  for (const a of shares)
    for (const b of shares)
      for (const c of shares) {
        const isEnough = new Set([a, b, c]).size === 3;
        assert.equal(textOf([a, b, c]), isEnough ? `${secret}; wrong: ` : "TOO_FEW_SHARES");
      }
});

test("every wrong share is named, as long as enough right ones are there", () => {
  const shares = split(3, 7);
  const some = shares.map((share, i) => (i < 4 ? forged(share) : share));
  assert.equal(textOf(some), `${secret}; wrong: 1,2,3,4`);
  assert.equal(textOf(some.slice(2)), `${secret}; wrong: 3,4`);
  assert.equal(textOf(some.slice(3, 6)), "SHARES_CONTRADICT", "two right ones, and one forged");
  const others = split(3, 7);
  assert.equal(textOf([...others.slice(0, 2), ...shares.slice(2, 5)]), `${secret}; wrong: 1,2`);
});

test("nobody can change how many shares are needed, or what they restore", () => {
  const [one, ...others] = split(3, 5);
  assert.ok(one !== undefined);
  for (const needs of [1, 2, 4, 5]) {
    assert.equal(textOf([{ ...one, needs }, ...others]), `${secret}; wrong: `, `${needs}`);
    assert.equal(textOf([{ ...one, needs }, ...others.slice(0, 2)]), `${secret}; wrong: `);
  }
});

test("fewer shares than needed fit every secret equally well", () => {
  // For each value of the first byte there is one third share that leads to it.
  const [one, two, three] = split(3, 3);
  assert.ok(one !== undefined && two !== undefined && three !== undefined);
  const found = new Set<number>();
  for (let byte = 0; byte < 256; byte++) {
    const values = [one, two].map(({ bytes }) => bytes[33] ?? 0);
    found.add(weightedSum(lagrangeCoefficientsAt([1, 2, three.number], 0), [...values, byte]));
  }
  assert.equal(found.size, 256);
});
