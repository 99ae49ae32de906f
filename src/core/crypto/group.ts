import { mulAddUnsafe } from "@noble/curves/abstract/curve.js";
import type { EdwardsPoint } from "@noble/curves/abstract/edwards.js";
import { ed25519 } from "@noble/curves/ed25519.js";
import { type Brand, fromHex, PublicKey, toHex } from "../base/index.ts";
import { exactBytes, type Shape } from "../codec/index.ts";

/**
 * The group for verifiable secret sharing: the prime-order subgroup of Ed25519, with the generator 8·B. An Ed25519 key
 * x·B represents x times that generator.
 */
const { Point } = ed25519;
const { Fn } = Point;

/** An element of the group. Only this file knows its coordinates. */
export type Element = Brand<
  {
    add(other: Element): Element;
    subtract(other: Element): Element;
    negate(): Element;
    equals(other: Element): boolean;
    is0(): boolean;
  },
  "Element"
>;

/**
 * An element as its sender encoded it. Decoding clears the cofactor, so every element has eight encodings, and the
 * sender chooses among them. The type is therefore no byte array: to hash or compare it, call {@link readElement}. It
 * may also encode no point at all, because a signed message with such a field is evidence, and must stay readable.
 */
export type EncodedElement = Brand<object, "EncodedElement">;

const asElement = (point: EdwardsPoint): Element => point as unknown as Element;
const asPoint = (element: Element): EdwardsPoint => element as unknown as EdwardsPoint;
const asEncoded = (bytes: Uint8Array): EncodedElement => bytes as unknown as EncodedElement;

/** The bytes as they were sent. They serve only transcripts and re-encoding. */
export const sentBytes = (encoded: EncodedElement): Uint8Array => encoded as unknown as Uint8Array;

/** Reads the field of a message that holds an element. */
export const elementShape: Shape<EncodedElement> = (value, what) =>
  asEncoded(exactBytes(32)(value, what));

const cofactor = 8n;
const inverseCofactor = Fn.inv(cofactor);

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
export const groupGenerator: Element = asElement(Point.BASE.clearCofactor());

/** Decodes an untrusted element and clears its cofactor; `undefined` if the bytes are not a point. */
export function readElement(encoded: EncodedElement): Element | undefined {
  try {
    return asElement(Point.fromBytes(sentBytes(encoded)).clearCofactor());
  } catch {
    return undefined;
  }
}

/** The one encoding of an element that lies in the subgroup. Pads and keys are derived from it. */
export function canonicalBytes(element: Element): Uint8Array {
  return asPoint(element).multiplyUnsafe(inverseCofactor).toBytes();
}

/** 32 bytes that identify an element in a hash. It is much faster than {@link canonicalBytes}, but is no encoding. */
export function fingerprint(element: Element): Uint8Array {
  return asPoint(element).toBytes();
}

/** Encodes an element for a message. */
export function writeElement(element: Element): EncodedElement {
  return asEncoded(canonicalBytes(element));
}

/** Encodes a secret scalar times the generator, in half the time of computing the element and encoding it. */
export function writeMultiple(scalar: bigint): EncodedElement {
  return asEncoded((scalar === 0n ? Point.ZERO : Point.BASE.multiply(scalar)).toBytes());
}

/** Encodes the {@link publicSum} of the terms, faster than calling it and {@link writeElement}. */
export function writeSum(terms: readonly Multiple[]): EncodedElement {
  const sum = publicSum(
    terms.map(([element, scalar]) => [element, Fn.mul(scalar, inverseCofactor)]),
  );
  return asEncoded(asPoint(sum).toBytes());
}

/** The element that an Ed25519 key represents; `undefined` for malformed and small-order keys. */
export function elementOfKey(key: PublicKey): Element | undefined {
  const element = readElement(asEncoded(fromHex(key)));
  return element?.is0() === true ? undefined : element;
}

/** The Ed25519 key that represents an element. */
export function keyOfElement(element: Element): PublicKey {
  return PublicKey(toHex(canonicalBytes(element)));
}

/** The Ed25519 key of a seed. */
export function keyOfSeed(seed: Uint8Array): PublicKey {
  return PublicKey(toHex(ed25519.getPublicKey(seed)));
}

/** The private scalar of the Ed25519 key with this seed. The key's element is this scalar times the generator. */
export function scalarOfSeed(seed: Uint8Array): bigint {
  return ed25519.utils.getExtendedPublicKey(seed).scalar;
}

/** Variable-time multi-scalar multiplication. The scalars must not be secret. */
export function publicSum(terms: readonly Multiple[]): Element {
  const nonZero = terms.filter(([element, scalar]) => scalar !== 0n && !element.is0());
  const sum = mulAddUnsafe(
    Point,
    nonZero.map(([element]) => asPoint(element)),
    nonZero.map(([, scalar]) => scalar),
  );
  return asElement(sum);
}

/** Multi-scalar multiplication for secret scalars. */
export function secretSum(terms: readonly Multiple[]): Element {
  const sum = terms.reduce(
    (total, [element, scalar]) =>
      scalar === 0n ? total : total.add(secretMultiple(element, scalar)),
    Point.ZERO,
  );
  return asElement(sum);
}

/** Uses the library's precomputed table for the base point. */
function secretMultiple(element: Element, scalar: bigint): EdwardsPoint {
  return element === groupGenerator
    ? Point.BASE.multiply(Fn.mul(scalar, cofactor))
    : asPoint(element).multiply(scalar);
}
