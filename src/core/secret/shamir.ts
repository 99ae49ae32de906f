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
import { evaluate, weighted, weightsAt } from "./field.ts";

/**
 * Sharing of a secret (Shamir 1979): each byte is the value at 0 of a random polynomial of degree `needs` − 1, and a share
 * has its values at another place. Fewer than `needs` shares say nothing about the secret.
 */
export interface SecretShare {
  readonly needs: number;
  /** The place of this share: 1, 2, 3, … */
  readonly number: number;
  readonly bytes: Uint8Array;
}

/** A secret is split into at most so many shares. */
export const sharesMax = 16;
const saltBytes = 32;
const digestBytes = 32;

/** Splits a secret. `random` returns that many random bytes. */
export function splitSecret(
  secret: Uint8Array,
  { needs, of }: { readonly needs: number; readonly of: number },
  random: (count: number) => Uint8Array,
): readonly SecretShare[] {
  assert(needs >= 1 && needs <= of && of <= sharesMax, "the shares suffice, and are few");
  const body = concatBytes([Uint8Array.of(needs), random(saltBytes), secret]);
  const shareOf = sharesOf(concatBytes([body, sha256Bytes(body)]));
  return Array.from({ length: of }, (_, i) => shareOf(i + 1));
}

/**
 * Returns the shares of what is split: `needs`, a salt, the secret, and a digest of all three. The polynomials follow from
 * it, so that whoever has restored it can tell which shares are wrong. Without the digest, a holder could change what the
 * others restore, in a way that he chooses.
 */
function sharesOf(whole: Uint8Array): (number: number) => SecretShare {
  const [needs = 1] = whole;
  const seed = whole.subarray(0, 1 + saltBytes);
  const coefficients = keyStream(seed, (needs - 1) * whole.length);
  return (number) => ({
    ...{ needs, number },
    bytes: whole.map((byte, at) => {
      const others = coefficients.subarray(at * (needs - 1), (at + 1) * (needs - 1));
      return evaluate([byte, ...others], number);
    }),
  });
}

/** Returns bytes that look random to whoever does not know the seed. */
export function keyStream(seed: Uint8Array, length: number): Uint8Array {
  const count = Math.ceil(length / digestBytes);
  const blocks = Array.from({ length: count }, (_, i) => sha256Bytes(seed, bigEndian(i, 4)));
  return concatBytes(blocks).subarray(0, length);
}

/** A restored secret, and the shares that are wrong. */
export interface Joined {
  readonly secret: Uint8Array;
  readonly wrong: readonly SecretShare[];
}

/** Restores a secret from any right shares among those that are given. Faults: TOO_FEW_SHARES, SHARES_CONTRADICT. */
export function joinSecret(shares: readonly SecretShare[]): Result<Joined> {
  const given = [
    ...new Map(shares.map((share) => [`${share.number} ${sha256(share.bytes)}`, share])).values(),
  ];
  const says = (needs: number): number => given.filter((share) => share.needs === needs).length;
  const claims = [...new Set(given.map(({ needs }) => needs))].sort((a, b) => says(b) - says(a));
  for (const needs of claims)
    for (const some of subsets(given, needs)) {
      const whole = wholeIn(some);
      if (whole === undefined) continue;
      const shareOf = sharesOf(whole);
      return ok({
        secret: whole.subarray(1 + saltBytes, -digestBytes),
        wrong: given.filter(({ number, bytes }) => !equalBytes(shareOf(number).bytes, bytes)),
      });
    }
  const [needs = 1] = claims;
  return given.length < needs
    ? fail("TOO_FEW_SHARES", `${needs} different shares are needed, and ${given.length} are here`)
    : fail("SHARES_CONTRADICT", "too few of these shares are right; add others");
}

/** Returns what was split, if these shares restore it. */
function wholeIn(shares: readonly SecretShare[]): Uint8Array | undefined {
  const numbers = shares.map(({ number }) => number);
  const weights = weightsAt(numbers, 0);
  const length = Math.min(...shares.map(({ bytes }) => bytes.length));
  const whole = Uint8Array.from({ length }, (_, at) =>
    weighted(
      weights,
      shares.map(({ bytes }) => bytes[at] ?? 0),
    ),
  );
  const body = whole.subarray(0, -digestBytes);
  const isRight =
    body.length > saltBytes && equalBytes(sha256Bytes(body), whole.subarray(-digestBytes));
  return isRight ? whole : undefined;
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
