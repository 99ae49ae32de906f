import {
  assert,
  bigEndian,
  concatBytes,
  equalBytes,
  fail,
  ok,
  type Result,
} from "../base/index.ts";
import { sha256, sha256Bytes } from "../crypto/index.ts";
import { evaluate, lagrangeCoefficientsAt, weightedSum } from "./gf256.ts";

/**
 * A share of Shamir's secret sharing (1979). Each byte of the secret is the value at 0 of a random polynomial of degree
 * `needs` − 1, and a share holds the values at another point. Fewer than `needs` shares reveal nothing about the
 * secret.
 */
export interface SecretShare {
  readonly needs: number;
  /** The point at which the polynomials are evaluated: 1, 2, 3, … */
  readonly number: number;
  readonly bytes: Uint8Array;
}

/** The maximum number of shares of one secret. */
export const sharesMax = 16;
const saltBytes = 32;
const digestBytes = 32;

/** Splits a secret into `of` shares, of which any `needs` restore it. `random(count)` returns `count` random bytes. */
export function splitSecret(
  secret: Uint8Array,
  { needs, of: count }: { readonly needs: number; readonly of: number },
  random: (count: number) => Uint8Array,
): readonly SecretShare[] {
  assert(
    needs >= 1 && needs <= count && count <= sharesMax,
    "the threshold and the share count are in range",
  );
  const body = concatBytes([Uint8Array.of(needs), random(saltBytes), secret]);
  const computeShare = shareGenerator(concatBytes([body, sha256Bytes(body)]));
  return Array.from({ length: count }, (_, i) => computeShare(i + 1));
}

/**
 * Returns a function that computes each share of a payload: `needs`, a salt, the secret, and a digest of all three. The
 * polynomials are derived from the payload, so a caller that has restored it can tell which shares are wrong. Without
 * the digest, a holder could make a chosen change to the secret that the others restore.
 */
function shareGenerator(payload: Uint8Array): (number: number) => SecretShare {
  const [needs = 1] = payload;
  const seed = payload.subarray(0, 1 + saltBytes);
  const coefficients = keyStream(seed, (needs - 1) * payload.length);
  return (number) => ({
    needs,
    number,
    bytes: payload.map((byte, offset) => {
      const others = coefficients.subarray(offset * (needs - 1), (offset + 1) * (needs - 1));
      return evaluate([byte, ...others], number);
    }),
  });
}

/** Expands a seed into pseudorandom bytes: SHA-256 in counter mode. */
export function keyStream(seed: Uint8Array, length: number): Uint8Array {
  const count = Math.ceil(length / digestBytes);
  const blocks = Array.from({ length: count }, (_, i) => sha256Bytes(seed, bigEndian(i, 4)));
  return concatBytes(blocks).subarray(0, length);
}

/** A restored secret, and the shares that are wrong. */
export interface RestoredSecret {
  readonly secret: Uint8Array;
  readonly wrong: readonly SecretShare[];
}

/** Restores a secret from any valid shares among the given ones. Error codes: TOO_FEW_SHARES, SHARES_CONTRADICT. */
export function restoreSecret(shares: readonly SecretShare[]): Result<RestoredSecret> {
  const distinct = [
    ...new Map(shares.map((share) => [`${share.number} ${sha256(share.bytes)}`, share])).values(),
  ];
  const countClaims = (needs: number): number =>
    distinct.filter((share) => share.needs === needs).length;
  const claims = [...new Set(distinct.map(({ needs }) => needs))].sort(
    (a, b) => countClaims(b) - countClaims(a),
  );
  for (const needs of claims)
    for (const subset of subsets(distinct, needs)) {
      const payload = restorePayload(subset);
      if (payload === undefined) continue;
      const computeShare = shareGenerator(payload);
      return ok({
        secret: payload.subarray(1 + saltBytes, -digestBytes),
        wrong: distinct.filter(
          ({ number, bytes }) => !equalBytes(computeShare(number).bytes, bytes),
        ),
      });
    }
  const [needs = 1] = claims;
  return distinct.length < needs
    ? fail(
        "TOO_FEW_SHARES",
        `${needs} different shares are needed, but only ${distinct.length} were given`,
      )
    : fail("SHARES_CONTRADICT", "too few of these shares are valid; add other shares");
}

/** Interpolates the payload from these shares; `undefined` if its digest does not match. */
function restorePayload(shares: readonly SecretShare[]): Uint8Array | undefined {
  const numbers = shares.map(({ number }) => number);
  const weights = lagrangeCoefficientsAt(numbers, 0);
  const length = Math.min(...shares.map(({ bytes }) => bytes.length));
  const payload = Uint8Array.from({ length }, (_, offset) =>
    weightedSum(
      weights,
      shares.map(({ bytes }) => bytes[offset] ?? 0),
    ),
  );
  const body = payload.subarray(0, -digestBytes);
  const isValid =
    body.length > saltBytes && equalBytes(sha256Bytes(body), payload.subarray(-digestBytes));
  return isValid ? payload : undefined;
}

/** All choices of `count` shares with different numbers. */
function* subsets<T extends { readonly number: number }>(
  items: readonly T[],
  count: number,
): Generator<readonly T[]> {
  if (count === 0) return void (yield []);
  for (const [i, item] of items.entries())
    for (const rest of subsets(items.slice(i + 1), count - 1))
      if (!rest.some(({ number }) => number === item.number)) yield [item, ...rest];
}
