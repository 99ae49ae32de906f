import { encode as cborEncode, Tokenizer, Type, tokensToObject } from "cborg";
import { assert, CodedError, equalBytes, fail, limits, ok, type Result } from "../base/index.ts";

/** A value with a canonical encoding. There are no maps and no floats. */
export type Value = number | string | boolean | null | Uint8Array | readonly Value[];

/**
 * Encodes a value as CBOR in core deterministic form (RFC 8949 §4.2.1). Equal values give equal bytes, so a hashed or
 * signed value has one form.
 */
export function encode(value: Value): Uint8Array {
  return cborEncode(value);
}

/**
 * Returns the CBOR head of an array of this length. The encoded items follow it, so an array can be encoded in pieces.
 */
export function arrayHead(length: number): Uint8Array {
  // The shortest value takes one byte.
  const encoded = encode(new Array<number>(length).fill(0));
  return encoded.slice(0, encoded.length - length);
}

const strict = {
  strict: true,
  allowIndefinite: false,
  allowUndefined: false,
  allowInfinity: false,
  allowNaN: false,
} as const;

/**
 * Decodes untrusted bytes. Anything that {@link encode} would not have written is a fault: non-minimal, indefinite,
 * trailing or truncated bytes, maps, floats, tags. So is text that begins with a byte-order mark (U+FEFF): every
 * release has refused such messages, and all hosts must agree on them.
 */
export function decode(bytes: Uint8Array, itemsMax: number = limits.decodeItemsMax): Result<Value> {
  return decodeTokens(new CanonicalTokenizer(bytes, itemsMax), itemsMax);
}

/** {@link decode} for values that hold fragments of text, such as path components. These may begin with U+FEFF. */
export function decodeKeepingBom(bytes: Uint8Array): Result<Value> {
  return decodeTokens(
    new CanonicalTokenizer(bytes, limits.decodeItemsMax, true),
    limits.decodeItemsMax,
  );
}

function decodeTokens(tokenizer: CanonicalTokenizer, itemsMax: number): Result<Value> {
  let value: unknown;
  try {
    value = tokensToObject(tokenizer, strict);
  } catch (error) {
    if (error instanceof TooManyItems) return fail("TOO_MANY_ITEMS", `more than ${itemsMax} items`);
    return fail("MALFORMED_CBOR", error instanceof Error ? error.message : "undecodable");
  }
  if (!tokenizer.done()) return trailingBytes;
  assert(tokenizer.itemsLeft >= 0, "a decoded value is within its bound of items");
  // If the bytes hold no value, the library returns a symbol.
  if (!isValue(value, 0)) return notAllowed;
  // Strict tokens have one form each, except text: bytes that are not UTF-8 decode to other characters.
  if (tokenizer.hasNonAsciiText && !equalBytes(encode(value), tokenizer.data)) return notCanonical;
  return ok(value);
}

/**
 * Decodes one long value incrementally: the heads of its arrays, and whole values in them. It refuses everything that
 * {@link decode} refuses.
 */
export class IncrementalDecoder {
  readonly #bytes: Uint8Array;
  readonly #itemsMax: number;
  readonly #tokenizer: CanonicalTokenizer;

  /** `itemsMax` bounds the items of each value that is read whole. */
  constructor(bytes: Uint8Array, itemsMax: number) {
    this.#bytes = bytes;
    this.#itemsMax = itemsMax;
    this.#tokenizer = new CanonicalTokenizer(bytes, itemsMax);
  }

  /** Reads the head of an array. Returns the number of values that follow. */
  array(): Result<number> {
    return this.#read(() => {
      if (this.#tokenizer.done()) return fail("MALFORMED_CBOR", "the input is truncated");
      const { type, value } = this.#tokenizer.next();
      return type === Type.array ? ok(value as number) : notAllowed;
    });
  }

  /** Reads the next value whole. */
  value(): Result<Value> {
    return this.#read(() => {
      const tokenizer = this.#tokenizer;
      const start = tokenizer.pos();
      tokenizer.hasNonAsciiText = false;
      const value: unknown = tokensToObject(tokenizer, strict);
      if (!isValue(value, 0)) return notAllowed;
      const isNonCanonical =
        tokenizer.hasNonAsciiText &&
        !equalBytes(encode(value), this.#bytes.subarray(start, tokenizer.pos()));
      return isNonCanonical ? notCanonical : ok(value);
    });
  }

  /** Checks that no bytes follow. */
  end(): Result<undefined> {
    return this.#tokenizer.done() ? ok(undefined) : trailingBytes;
  }

  #read<T>(read: () => Result<T>): Result<T> {
    this.#tokenizer.itemsLeft = this.#itemsMax;
    try {
      return read();
    } catch (error) {
      if (error instanceof TooManyItems) return fail("TOO_MANY_ITEMS", "more items than allowed");
      return fail("MALFORMED_CBOR", error instanceof Error ? error.message : "undecodable");
    }
  }
}

const notAllowed = fail("MALFORMED_CBOR", "only arrays, integers, text, bytes, booleans and null");
const trailingBytes = fail("MALFORMED_CBOR", "trailing bytes after the value");
const notCanonical = fail("NOT_CANONICAL", "the bytes are not the canonical form");

class TooManyItems extends Error {}

/** Accepts only tokens in their shortest form, and a bounded number of them: few bytes can expand to a huge value. */
class CanonicalTokenizer extends Tokenizer {
  /** Number of tokens that it still accepts. */
  itemsLeft: number;
  /** Whether there was text other than plain ASCII. Only such text can decode to something that encodes differently. */
  hasNonAsciiText = false;

  readonly #keepsBom: boolean;

  constructor(bytes: Uint8Array, itemsMax: number, keepsBom = false) {
    super(bytes, strict);
    assert(itemsMax > 0, "every value has an item");
    this.#keepsBom = keepsBom;
    this.itemsLeft = itemsMax;
  }

  override next(): ReturnType<Tokenizer["next"]> {
    if (this.itemsLeft-- <= 0) throw new TooManyItems();
    const token = super.next();
    if (token.type === Type.string && !isAscii(token)) {
      this.hasNonAsciiText = true;
      // Without its mark, the text fails the comparison with its encoding.
      if (!this.#keepsBom) token.value = (token.value as string).replace(/^\uFEFF/, "");
    }
    if (token.type === Type.float) throw new CodedError("NOT_CANONICAL", "a float");
    // At once, because a map with long keys takes quadratic time to build.
    if (token.type === Type.map) throw new CodedError("NOT_CANONICAL", "a map");
    return token;
  }
}

const ascii = /^[\0-\x7f]*$/;

/** Whether text is ASCII and each byte became one character. The head of a strict token is as short as possible. */
function isAscii({ value, encodedLength }: ReturnType<Tokenizer["next"]>): boolean {
  const { length } = value as string;
  const head = length < 24 ? 1 : length < 256 ? 2 : length < 65_536 ? 3 : 5;
  return encodedLength === head + length && ascii.test(value as string);
}

/** Deepest nesting. A fixed bound, unlike the size of the stack, gives the same result on every host. */
const depthMax = 16;

function isValue(value: unknown, depth: number): value is Value {
  if (depth > depthMax) return false;
  if (value === null || typeof value === "string" || typeof value === "boolean") return true;
  if (typeof value === "number") return Number.isSafeInteger(value);
  if (value instanceof Uint8Array) return true;
  return Array.isArray(value) && value.every((item) => isValue(item, depth + 1));
}
