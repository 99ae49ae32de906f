import { mulAddUnsafe } from "@noble/curves/abstract/curve.js";
import type { EdwardsPoint } from "@noble/curves/abstract/edwards.js";
import { ed25519 } from "@noble/curves/ed25519.js";
import { assert, fromHex, type PublicKey, utf8 } from "../base/index.ts";
import { sha512Half } from "./digest.ts";

/**
 * The group for verifiable secret sharing: the prime-order subgroup of Ed25519, with the generator 8·B. An Ed25519 key
 * x·B represents x times that generator.
 */
const { Point } = ed25519;
const { Fn } = Point;

/** An element of the group. */
export type Element = EdwardsPoint;

const cofactor = 8n;

/** One term of a multi-scalar multiplication. */
export type Multiple = readonly [element: Element, scalar: bigint];

/** Arithmetic in the scalar field. */
export const scalars = {
  add: (a: bigint, b: bigint): bigint => Fn.add(a, b),
  subtract: (a: bigint, b: bigint): bigint => Fn.sub(a, b),
  multiply: (a: bigint, b: bigint): bigint => Fn.mul(a, b),
  divide: (a: bigint, b: bigint): bigint => Fn.mul(a, Fn.inv(b)),
  /** Reduces little-endian bytes to a scalar. 64 random bytes give a uniformly distributed one. */
  from: (bytes: Uint8Array): bigint =>
    Fn.create(bytes.reduceRight((sum, byte) => sum * 256n + BigInt(byte), 0n)),
  /** Encodes a scalar in 32 bytes. */
  write: (scalar: bigint): Uint8Array => Fn.toBytes(scalar),
} as const;

/** The generator, 8·B. */
export const groupGenerator: Element = Point.BASE.clearCofactor();

/** Decodes an untrusted element and clears its cofactor; `undefined` if the bytes are not a point. */
export function readElement(bytes: Uint8Array): Element | undefined {
  try {
    return Point.fromBytes(bytes).clearCofactor();
  } catch {
    return undefined;
  }
}

const inverseCofactor = Fn.inv(cofactor);

/** Encodes an element in 32 bytes. Equal elements have equal encodings. */
export function writeElement(element: Element): Uint8Array {
  return element.multiplyUnsafe(inverseCofactor).toBytes();
}

/** Encodes a secret scalar times the generator, in half the time of computing the element and encoding it. */
export function writeMultiple(scalar: bigint): Uint8Array {
  return (scalar === 0n ? Point.ZERO : Point.BASE.multiply(scalar)).toBytes();
}

/** Encodes the {@link publicSum} of the terms, faster than calling it and {@link writeElement}. */
export function writeSum(terms: readonly Multiple[]): Uint8Array {
  return publicSum(
    terms.map(([element, scalar]) => [element, Fn.mul(scalar, inverseCofactor)]),
  ).toBytes();
}

/** The element that an Ed25519 key represents; `undefined` for malformed and small-order keys. */
export function elementOfKey(key: PublicKey): Element | undefined {
  const element = readElement(fromHex(key));
  return element?.is0() === true ? undefined : element;
}

/** The private scalar of the Ed25519 key with this seed. The key's element is this scalar times the generator. */
export function scalarOfSeed(seed: Uint8Array): bigint {
  return ed25519.utils.getExtendedPublicKey(seed).scalar;
}

/** Variable-time multi-scalar multiplication. The scalars must not be secret. */
export function publicSum(terms: readonly Multiple[]): Element {
  const nonZero = terms.filter(([element, scalar]) => scalar !== 0n && !element.is0());
  return mulAddUnsafe(
    Point,
    nonZero.map(([element]) => element),
    nonZero.map(([, scalar]) => scalar),
  );
}

/** Multi-scalar multiplication for secret scalars. */
export function secretSum(terms: readonly Multiple[]): Element {
  return terms.reduce(
    (sum, [element, scalar]) => (scalar === 0n ? sum : sum.add(secretMultiple(element, scalar))),
    Point.ZERO,
  );
}

/** Uses the library's precomputed table for the base point. */
function secretMultiple(element: Element, scalar: bigint): Element {
  return element === groupGenerator
    ? Point.BASE.multiply(Fn.mul(scalar, cofactor))
    : element.multiply(scalar);
}

/** Returns a Fiat–Shamir challenge: a scalar hashed from the whole transcript, so that the prover cannot choose it. */
export function challenge(...transcript: readonly Uint8Array[]): bigint {
  const scalar = scalars.from(sha512Half(domain, ...transcript).subarray(0, challengeBytes));
  assert(scalar < 1n << BigInt(8 * challengeBytes), "a challenge is short");
  return scalar;
}

/** Length of a challenge, in bytes: too long for a brute-force search. */
export const challengeBytes = 16;

/** Domain separation between proofs and signatures made with the same keys. */
const domain = utf8("smalti/proof/v1\n");
