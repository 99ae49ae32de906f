import { concatBytes, equalBytes, fromHex, limits, type Prng } from "../../src/core/base/index.ts";
import { decode, encode, type Value } from "../../src/core/codec/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { forgedSignature } from "../kernel/crypto.ts";

/** Boundary values of numeric fields. */
export const boundaryValues = [
  0,
  1,
  2 ** 16,
  2 ** 31,
  2 ** 32 - 2,
  2 ** 32 - 1,
  Number.MAX_SAFE_INTEGER,
] as const;

/** Values that it keeps of each length, to put them into other fields later. */
const rememberedMax = 64;

const isSignatureLine = (line: string): boolean => line.startsWith("— ");

/** Replaces the signature at the end of a note's line. */
function resigned(line: string): string {
  return line.replace(/\S+$/, (base64) => {
    const head = Buffer.from(base64, "base64").subarray(0, -forgedSignature.length);
    return Buffer.concat([head, forgedSignature]).toString("base64");
  });
}

/** Replaces the digest of a byte string, and a length beside it, by those of another, at any depth. */
function rebound(value: Value, [old, next]: readonly [Uint8Array, Uint8Array]): Value {
  const digest = fromHex(sha256(old));
  const isDigest = (one: Value): boolean => one instanceof Uint8Array && equalBytes(one, digest);
  const replace = (one: Value): Value => {
    if (isDigest(one)) return fromHex(sha256(next));
    if (Array.isArray(one))
      return one.map((item, i) =>
        item === old.length && isDigest(one[i - 1] ?? null) ? next.length : replace(item),
      );
    const inner = one instanceof Uint8Array ? decode(one) : undefined;
    return inner?.ok && Array.isArray(inner.value) ? encode(replace(inner.value)) : one;
  };
  return replace(value);
}

/**
 * Alters one field of any encoded message or response, at any depth, and signs it again. It knows no format, so it also
 * covers every field that a later one adds.
 */
export class Rewriter {
  readonly #random: Prng;
  /** Length → byte strings that it has seen: digests, roots, signatures. */
  readonly #seen = new Map<number, Uint8Array[]>();
  #positions: readonly number[] = [];

  constructor(random: Prng) {
    this.#random = random;
  }

  /** `positions` are numbers from the state of the victim, such as its round and its last commit. */
  rewrite(wire: Uint8Array, positions: readonly number[]): Uint8Array {
    this.#positions = positions;
    return this.#bytes(wire);
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[this.#random.below(Math.max(1, items.length))];
  }

  #value(value: Value): Value {
    if (Array.isArray(value)) return this.#list(value);
    if (value instanceof Uint8Array) return this.#random.chance(0.02) ? null : this.#bytes(value);
    if (typeof value === "number") return this.#number(value);
    if (typeof value === "string") return this.#text(value);
    return this.#pick([null, 0, [], true, false]) ?? null;
  }

  #list(items: readonly Value[]): Value {
    const at = this.#random.below(Math.max(1, items.length));
    const item = items[at];
    if (item === undefined) return [[]];
    if (this.#random.chance(0.15))
      return this.#pick([
        items.slice(0, at),
        items.slice(at),
        items.toSpliced(at, 1),
        items.toSpliced(at, 0, item),
        items.toReversed(),
      ]) as Value;
    // A signature stands beside what it signs. The forged one is valid for the keys of Byzantine writers.
    const resign = (other: Value): Value =>
      other instanceof Uint8Array && other.length === forgedSignature.length
        ? forgedSignature
        : other;
    const altered = this.#value(item);
    // So does a header that names the digest of a payload.
    const rebind = (other: Value): Value =>
      item instanceof Uint8Array && altered instanceof Uint8Array
        ? rebound(other, [item, altered])
        : other;
    return items.map((other, i) => (i === at ? altered : rebind(resign(other))));
  }

  #bytes(bytes: Uint8Array): Uint8Array {
    // A frame may begin with one byte that marks its type.
    for (const start of bytes.length > 64 ? [0, 1] : [0]) {
      const inner = decode(bytes.subarray(start));
      if (inner.ok && Array.isArray(inner.value))
        return concatBytes([bytes.subarray(0, start), encode(this.#list(inner.value))]);
    }
    const seen = this.#seen.get(bytes.length) ?? [];
    if (bytes.length === 32 || bytes.length === 64)
      this.#seen.set(bytes.length, [bytes, ...seen].slice(0, rememberedMax));
    const other = this.#random.chance(0.5) ? this.#pick(seen) : undefined;
    if (other !== undefined) return other;
    const flipped = Uint8Array.from(bytes);
    const at = this.#random.below(Math.max(1, bytes.length));
    flipped[at] = (flipped[at] ?? 0) ^ (1 << this.#random.below(8));
    return flipped;
  }

  /** Moves a number a little, to a boundary, or to the edge of one of the victim's windows. */
  #number(value: number): number {
    if (this.#random.chance(0.15)) return this.#pick(boundaryValues) ?? 0;
    const base = this.#random.chance(0.5) ? (this.#pick(this.#positions) ?? value) : value;
    const { gcRounds, roundsAheadMax, commitLagMax } = limits;
    const offset = this.#pick([0, 0, 0, -gcRounds, gcRounds, roundsAheadMax, commitLagMax]) ?? 0;
    const moved = base + offset + this.#random.below(5) - 2;
    return Math.min(Number.MAX_SAFE_INTEGER, Math.max(0, moved));
  }

  /** Checkpoints are text: a line is dropped, repeated or renumbered. */
  #text(text: string): string {
    const lines = text.split("\n");
    const at = this.#random.below(lines.length);
    const line = lines[at] ?? "";
    const renumbered = line.replace(/\d{1,9}/, (digits) => String(this.#number(Number(digits))));
    const altered = lines.toSpliced(at, 1, ...(this.#pick([[], [line, line], [renumbered]]) ?? []));
    if (isSignatureLine(line)) return altered.join("\n");
    // One writer may stand in for all. If it is Byzantine, only the count of signers is wrong.
    const only = this.#random.chance(0.5) ? this.#pick(lines.filter(isSignatureLine)) : undefined;
    return altered.map((one) => (isSignatureLine(one) ? resigned(only ?? one) : one)).join("\n");
  }
}
