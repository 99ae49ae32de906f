import { assert, concatBytes, utf8 } from "../base/index.ts";
import {
  type Element,
  elementShape,
  groupGenerator,
  publicSum,
  readElement,
  scalars,
  sentBytes,
  sha512,
  writeMultiple,
  writeSum,
} from "../crypto/index.ts";
import { lagrangeCoefficients } from "./pvss.ts";

/**
 * Threshold signatures: FROST(Ed25519, SHA-512) of RFC 9591. The result is an ordinary Ed25519 signature (RFC 8032).
 */
const context = "FROST-ED25519-SHA512-v1";
const tagged = (tag: string, ...parts: readonly Uint8Array[]): Uint8Array =>
  sha512(utf8(`${context}${tag}`), ...parts);

/** The two secret scalars that a signer uses for one signature share, and never again. */
export interface Nonces {
  readonly hiding: bigint;
  readonly binding: bigint;
}

/** Length of a signer's commitment to its nonces, in bytes. Outside this file, a commitment is only stored and hashed. */
export const commitmentBytes = 64;

/** Round one: generates nonces and the public commitment to them. */
export function newNonces(
  share: bigint,
  random: (count: number) => Uint8Array,
): { readonly nonces: Nonces; readonly commitment: Uint8Array } {
  // Hashing in the share keeps a weak random number generator from revealing it.
  const nonce = (): bigint => scalars.from(tagged("nonce", random(32), scalars.write(share)));
  const nonces = { hiding: nonce(), binding: nonce() };
  const points = [nonces.hiding, nonces.binding].map(writeMultiple);
  return { nonces, commitment: concatBytes(points.map(sentBytes)) };
}

interface Commitment {
  readonly hiding: Element;
  readonly binding: Element;
}

function readCommitment(bytes: Uint8Array): Commitment | undefined {
  if (bytes.length !== commitmentBytes) return undefined;
  const hiding = readElement(elementShape(bytes.subarray(0, 32), "hiding"));
  const binding = readElement(elementShape(bytes.subarray(32), "binding"));
  return hiding?.is0() === false && binding?.is0() === false ? { hiding, binding } : undefined;
}

/** Whether a commitment consists of two valid points other than the identity. */
export const isCommitment = (bytes: Uint8Array): boolean => readCommitment(bytes) !== undefined;

/** Round two for one message, with a fixed set of signers and their nonce commitments. */
export class FrostSigning {
  readonly #key: Uint8Array;
  readonly #signers: ReadonlyMap<number, Commitment>;
  readonly #bindingFactors: ReadonlyMap<number, bigint>;
  readonly #weights: ReadonlyMap<number, bigint>;
  readonly #groupCommitment: Uint8Array;
  readonly #challenge: bigint;

  /** `commitments` is keyed by participant index. */
  constructor(key: Uint8Array, message: Uint8Array, commitments: ReadonlyMap<number, Uint8Array>) {
    const sorted = [...commitments].sort(([a], [b]) => a - b);
    const indexes = sorted.map(([index]) => index);
    this.#key = key;
    this.#signers = new Map(
      sorted.map(([index, bytes]) => {
        const commitment = readCommitment(bytes);
        assert(commitment !== undefined, "commitments were checked");
        return [index, commitment];
      }),
    );
    const commitmentList = concatBytes(
      sorted.flatMap(([index, bytes]) => [scalars.write(BigInt(index)), bytes]),
    );
    const bindingInput = concatBytes([key, tagged("msg", message), tagged("com", commitmentList)]);
    this.#bindingFactors = new Map(
      indexes.map((index) => [
        index,
        scalars.from(tagged("rho", bindingInput, scalars.write(BigInt(index)))),
      ]),
    );
    const lagrange = lagrangeCoefficients(indexes);
    this.#weights = new Map(indexes.map((index, i) => [index, lagrange[i] ?? 0n]));
    const groupCommitment = writeSum(
      [...this.#signers].flatMap(([index, { hiding, binding }]) => [
        [hiding, 1n] as const,
        [binding, this.#bindingFactors.get(index) ?? 0n] as const,
      ]),
    );
    this.#groupCommitment = sentBytes(groupCommitment);
    this.#challenge = scalars.from(sha512(this.#groupCommitment, key, message));
  }

  /** Computes one signer's signature share. */
  signShare(index: number, share: bigint, { hiding, binding }: Nonces): Uint8Array {
    const factor = this.#bindingFactors.get(index);
    const weight = this.#weights.get(index);
    assert(factor !== undefined && weight !== undefined, "the index is that of a signer");
    const keyTerm = scalars.multiply(scalars.multiply(weight, share), this.#challenge);
    const nonceTerm = scalars.add(hiding, scalars.multiply(binding, factor));
    return scalars.write(scalars.add(nonceTerm, keyTerm));
  }

  /** Verifies a signature share. `share` is the signer's verification share: its secret share times the generator. */
  verifyShare(index: number, signatureShare: Uint8Array, share: Element): boolean {
    const signer = this.#signers.get(index);
    const factor = this.#bindingFactors.get(index);
    const weight = this.#weights.get(index);
    if (signer === undefined || factor === undefined || weight === undefined) return false;
    const left = publicSum([[groupGenerator, scalars.from(signatureShare)]]);
    const right = publicSum([
      [signer.hiding, 1n],
      [signer.binding, factor],
      [share, scalars.multiply(weight, this.#challenge)],
    ]);
    return left.equals(right);
  }

  /** Aggregates the signature shares of all signers. The signature is valid if every share is. */
  aggregate(signatureShares: Iterable<Uint8Array>): Uint8Array {
    const sum = [...signatureShares].reduce(
      (total, signatureShare) => scalars.add(total, scalars.from(signatureShare)),
      0n,
    );
    assert(this.#key.length === 32, "an Ed25519 key has 32 bytes");
    return concatBytes([this.#groupCommitment, scalars.write(sum)]);
  }
}
