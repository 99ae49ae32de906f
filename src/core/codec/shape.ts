import {
  assert,
  type Digest,
  type Fault,
  type PublicKey,
  type Result,
  toHex,
} from "../base/index.ts";
import { decode, type Value } from "./canonical.ts";

/** Carries a fault out of nested shapes to {@link readValue}. It never leaves this module. */
class ShapeError extends Error {}

function refuse(what: string): never {
  throw new ShapeError(what);
}

/** A validator: reads a value as a `T`, or refuses it. `what` names the value in the fault. Shapes compose. */
export type Shape<T> = (value: Value | undefined, what: string) => T;

/** A natural number ≤ `max` (default 2^53−1). */
export function natural(max: number = Number.MAX_SAFE_INTEGER): Shape<number> {
  assert(max >= 0, "some number is accepted");
  return (value, what) =>
    typeof value === "number" && value >= 0 && value <= max
      ? value
      : refuse(`${what} is a number in 0…${max}`);
}

/** Text of at most `max` UTF-16 units. */
export function text(max: number): Shape<string> {
  assert(max > 0, "some text is accepted");
  return (value, what) =>
    typeof value === "string" && value.length <= max && isWellFormed(value)
      ? value
      : refuse(`${what} is text of at most ${max}`);
}

function isWellFormed(value: string): boolean {
  return !/[\uD800-\uDBFF](?![\uDC00-\uDFFF])|(?<![\uD800-\uDBFF])[\uDC00-\uDFFF]/.test(value);
}

/** At most `max` bytes. */
export function bytes(max: number): Shape<Uint8Array> {
  assert(max > 0, "some bytes are accepted");
  return (value, what) =>
    value instanceof Uint8Array && value.length <= max
      ? value
      : refuse(`${what} is at most ${max} bytes`);
}

/** Exactly `length` bytes. */
export function exactBytes(length: number): Shape<Uint8Array> {
  return (value, what) =>
    value instanceof Uint8Array && value.length === length
      ? value
      : refuse(`${what} is ${length} bytes`);
}

/** 32 bytes as a digest. */
export const digest: Shape<Digest> = (value, what) => toHex(exactBytes(32)(value, what)) as Digest;

/** 32 bytes as an Ed25519 public key. */
export const publicKey: Shape<PublicKey> = (value, what) =>
  toHex(exactBytes(32)(value, what)) as PublicKey;

/** Null, or what the shape accepts. */
export function optional<T>(shape: Shape<T>): Shape<T | null> {
  return (value, what) => (value === null ? null : shape(value, what));
}

/** An array of at most `max` items of one shape. */
export function list<T>(shape: Shape<T>, max: number): Shape<readonly T[]> {
  assert(max >= 0, "a list has a bound");
  return (value, what) => {
    if (!isArray(value) || value.length > max) return refuse(`${what} is a list of at most ${max}`);
    try {
      return value.map((item) => shape(item, what));
    } catch (error) {
      if (!(error instanceof ShapeError)) throw error;
      // Names of items are built only for the fault: building them for every item would slow down long lists.
      return value.map((item, i) => shape(item, `${what}[${i}]`));
    }
  };
}

/** Number of fields that a later release may append to a message, and bytes of each. More would waste decoding time. */
const extensionFields = { count: 8, bytesMax: 64 };

function isShort(value: Value | undefined): boolean {
  if (value instanceof Uint8Array || typeof value === "string")
    return value.length <= extensionFields.bytesMax;
  return value === null || typeof value === "number" || typeof value === "boolean";
}

/**
 * A message between hosts: `length` values, which the caller reads. A few short fields of a later release may follow,
 * and are ignored. Values that are signed or hashed must not be extended in this way.
 */
export function messageFields(length: number): Shape<readonly Value[]> {
  const arrayShape = fields(length, extensionFields.count);
  return (value, what) => {
    const values = arrayShape(value, what);
    require(values.slice(length).every(isShort), `${what} ends with short values`);
    return values;
  };
}

/** An array of `length` values, which the caller reads. Up to `extraMax` values may follow, added by later versions. */
export function fields(length: number, extraMax = 0): Shape<readonly Value[]> {
  assert(length > 0 && extraMax >= 0, "a record has fields");
  return (value, what) =>
    isArray(value) && value.length >= length && value.length <= length + extraMax
      ? value
      : refuse(`${what} has ${length} fields`);
}

function isArray(value: Value | undefined): value is readonly Value[] {
  return Array.isArray(value);
}

/** Refuses a value if `condition` does not hold. For the shapes of other modules. */
export function require(condition: boolean, what: string): asserts condition {
  if (!condition) refuse(what);
}

/** Decodes canonical bytes and reads them by a shape. Error codes: MALFORMED_*, NOT_CANONICAL, TOO_MANY_ITEMS. */
export function read<T>(
  encoded: Uint8Array,
  shape: Shape<T>,
  what: string,
  itemsMax?: number,
): Result<T> {
  const decoded = decode(encoded, itemsMax);
  return decoded.ok ? readValue(decoded.value, shape, what) : decoded;
}

/** {@link read} for a value that is already decoded. */
export function readValue<T>(value: Value, shape: Shape<T>, what: string): Result<T> {
  try {
    return { ok: true, value: shape(value, what) };
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const fault: Fault = { code: "MALFORMED_SHAPE", detail: error.message };
    return { ok: false, error: fault };
  }
}
