import { assert, concatBytes, utf8 } from "../base/index.ts";
import {
  type Element,
  groupGenerator,
  publicSum,
  readElement,
  scalars,
  sha512,
  writeMultiple,
  writeSum,
} from "../crypto/index.ts";
import { weights } from "./pvss.ts";

/**
 * Signatures by several holders of one number together: FROST(Ed25519, SHA-512) of RFC 9591. What results is an ordinary
 * signature of RFC 8032.
 */
const context = "FROST-ED25519-SHA512-v1";
const tagged = (tag: string, ...parts: readonly Uint8Array[]): Uint8Array =>
  sha512(utf8(`${context}${tag}`), ...parts);

/** The two secret numbers that a holder uses for one signature, and never again. */
export interface Nonces {
  readonly hiding: bigint;
  readonly binding: bigint;
}

/** Length of what a holder shows of its nonces, in bytes. */
export const commitmentBytes = 64;

/** Makes nonces, and what others must know of them. */
export function newNonces(
  share: bigint,
  random: (count: number) => Uint8Array,
): { readonly nonces: Nonces; readonly commitment: Uint8Array } {
  // A weak source of randomness alone does not give the share away.
  const nonce = (): bigint => scalars.from(tagged("nonce", random(32), scalars.write(share)));
  const nonces = { hiding: nonce(), binding: nonce() };
  const shown = [nonces.hiding, nonces.binding].map(writeMultiple);
  return { nonces, commitment: concatBytes(shown) };
}

interface Commitment {
  readonly hiding: Element;
  readonly binding: Element;
}

function readCommitment(bytes: Uint8Array): Commitment | undefined {
  const hiding = readElement(bytes.subarray(0, 32));
  const binding = readElement(bytes.subarray(32));
  const isThere = hiding?.is0() === false && binding?.is0() === false;
  return isThere && bytes.length === commitmentBytes ? { hiding, binding } : undefined;
}

/** Whether a commitment can be used. */
export const isCommitment = (bytes: Uint8Array): boolean => readCommitment(bytes) !== undefined;

/** A signature in the making: who takes part in it, and with which nonces, is fixed. */
export class Signature {
  readonly #key: Uint8Array;
  readonly #signers: ReadonlyMap<number, Commitment>;
  readonly #factors: ReadonlyMap<number, bigint>;
  readonly #weights: ReadonlyMap<number, bigint>;
  readonly #nonce: Uint8Array;
  readonly #challenge: bigint;

  /** `commitments` by the places of the holders. */
  constructor(key: Uint8Array, message: Uint8Array, commitments: ReadonlyMap<number, Uint8Array>) {
    const sorted = [...commitments].sort(([a], [b]) => a - b);
    const places = sorted.map(([place]) => place);
    this.#key = key;
    this.#signers = new Map(
      sorted.map(([place, bytes]) => {
        const commitment = readCommitment(bytes);
        assert(commitment !== undefined, "commitments were checked");
        return [place, commitment];
      }),
    );
    const listed = concatBytes(
      sorted.flatMap(([place, bytes]) => [scalars.write(BigInt(place)), bytes]),
    );
    const about = concatBytes([key, tagged("msg", message), tagged("com", listed)]);
    this.#factors = new Map(
      places.map((place) => [
        place,
        scalars.from(tagged("rho", about, scalars.write(BigInt(place)))),
      ]),
    );
    const counts = weights(places);
    this.#weights = new Map(places.map((place, i) => [place, counts[i] ?? 0n]));
    this.#nonce = writeSum(
      [...this.#signers].flatMap(([place, { hiding, binding }]) => [
        [hiding, 1n] as const,
        [binding, this.#factors.get(place) ?? 0n] as const,
      ]),
    );
    this.#challenge = scalars.from(sha512(this.#nonce, key, message));
  }

  /** One holder's part. */
  part(place: number, share: bigint, { hiding, binding }: Nonces): Uint8Array {
    const [factor, weight] = [this.#factors.get(place), this.#weights.get(place)];
    assert(factor !== undefined && weight !== undefined, "the holder takes part");
    const ofShare = scalars.multiply(scalars.multiply(weight, share), this.#challenge);
    const ofNonces = scalars.add(hiding, scalars.multiply(binding, factor));
    return scalars.write(scalars.add(ofNonces, ofShare));
  }

  /** Whether a part is right. `share` is the holder's, times the generator. */
  isPart(place: number, part: Uint8Array, share: Element): boolean {
    const signer = this.#signers.get(place);
    const [factor, weight] = [this.#factors.get(place), this.#weights.get(place)];
    if (signer === undefined || factor === undefined || weight === undefined) return false;
    const left = publicSum([[groupGenerator, scalars.from(part)]]);
    const right = publicSum([
      [signer.hiding, 1n],
      [signer.binding, factor],
      [share, scalars.multiply(weight, this.#challenge)],
    ]);
    return left.equals(right);
  }

  /** Joins the parts of all who take part. The result is valid if every part is right. */
  join(parts: Iterable<Uint8Array>): Uint8Array {
    const sum = [...parts].reduce((all, part) => scalars.add(all, scalars.from(part)), 0n);
    assert(this.#key.length === 32, "an Ed25519 key has 32 bytes");
    return concatBytes([this.#nonce, scalars.write(sum)]);
  }
}
