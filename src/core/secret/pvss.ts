import { assert, concatBytes, fromHex, type PublicKey } from "../base/index.ts";
import {
  canonicalBytes,
  type Element,
  type EncodedElement,
  elementOfKey,
  groupGenerator,
  publicSum,
  readElement,
  scalarOfSeed,
  scalars,
  secretSum,
  sentBytes,
  sha512Half,
  writeElement,
} from "../crypto/index.ts";
import {
  type Equation,
  type Proof,
  type Prover,
  proofBytes,
  prove,
  verifyProof,
} from "./linear-proof.ts";

/**
 * An encrypted share of publicly verifiable secret sharing (PVSS, after Schoenmakers 1999). Share j is the value at j
 * of a random polynomial of degree `threshold` − 1, and the secret is its value at 0, all times the generator. Each
 * share is encrypted to its holder with ElGamal. Proofs show that it is a valid share and, later, that the holder
 * decrypted or reshared it correctly.
 */
export interface EncryptedShare {
  /** A random scalar times the generator. */
  readonly ephemeralKey: EncodedElement;
  /** The share, plus that scalar times the holder's public key. */
  readonly ciphertext: EncodedElement;
}

/** The holders' public keys, in the order of their indexes, and the number of shares that reconstruct the secret. */
export interface Holders {
  readonly keys: readonly PublicKey[];
  readonly threshold: number;
}

/** Encrypted shares for all holders, and the proof that they lie on one polynomial. */
export interface PvssDealing {
  readonly shares: readonly EncryptedShare[];
  readonly proof: Proof;
}

/** A holder's encrypted share, with the context that identifies the secret. */
export interface HeldShare {
  readonly context: Uint8Array;
  readonly share: EncryptedShare;
}

/** The constant term of the polynomial: the sum of `known`, plus the first secret times `base`. */
interface ConstantTerm {
  readonly kind: "pvss-dealing" | "pvss-resharing";
  readonly base: Element;
  readonly known: readonly Element[];
  /** Further equations that the first secret must satisfy. */
  readonly constraints: readonly Equation[];
}

const firstSecret = (secrets: readonly bigint[]): bigint => secrets[0] ?? 0n;

/** Evaluates the polynomial without its constant term. Its other coefficients follow the first secret. */
function evaluateHigherTerms(
  secrets: readonly bigint[],
  { threshold }: Holders,
  index: number,
): bigint {
  let sum = 0n;
  for (let i = threshold - 1; i > 0; i--)
    sum = scalars.multiply(scalars.add(sum, secrets[i] ?? 0n), BigInt(index));
  return sum;
}

const countSecrets = ({ keys, threshold }: Holders): number => threshold + keys.length;

/** Length of the proof in a {@link PvssDealing}, in bytes. */
export function pvssProofBytes(holders: Holders): number {
  return proofBytes(countSecrets(holders));
}

/** The equations that hold if the shares lie on one polynomial; `undefined` if some bytes are not a valid point. */
function dealingEquations(
  shares: readonly EncryptedShare[],
  holders: Holders,
  { base, known, constraints }: ConstantTerm,
): readonly Equation[] | undefined {
  const equations: Equation[] = [...constraints];
  for (const [i, { ephemeralKey, ciphertext }] of shares.entries()) {
    const ephemeral = readElement(ephemeralKey);
    const encrypted = readElement(ciphertext);
    const key = elementOfKey(holders.keys[i] ?? ("" as PublicKey));
    if (ephemeral === undefined || encrypted === undefined || key === undefined) return undefined;
    const ephemeralSecret = (secrets: readonly bigint[]): bigint =>
      secrets[holders.threshold + i] ?? 0n;
    equations.push(
      { sum: ephemeral, terms: [[groupGenerator, ephemeralSecret]] },
      {
        sum: known.reduce((sum, element) => sum.subtract(element), encrypted),
        terms: [
          [base, firstSecret],
          [groupGenerator, (secrets) => evaluateHigherTerms(secrets, holders, i + 1)],
          [key, ephemeralSecret],
        ],
      },
    );
  }
  return equations;
}

const shareBytes = ({ ephemeralKey, ciphertext }: EncryptedShare): readonly Uint8Array[] => [
  sentBytes(ephemeralKey),
  sentBytes(ciphertext),
];

/** The context of a dealing's proof. It includes everything in the equations, as a plain proof requires. */
function dealingTranscript(
  context: Uint8Array,
  shares: readonly EncryptedShare[],
  { keys, threshold }: Holders,
): Uint8Array {
  const recipients = [Uint8Array.of(threshold), ...keys.map(fromHex)];
  return concatBytes([context, ...recipients, ...shares.flatMap(shareBytes)]);
}

/** The context of a proof by the holder of a share. */
function holderContext({ context, share }: HeldShare, key: PublicKey): Uint8Array {
  return concatBytes([context, fromHex(key), ...shareBytes(share)]);
}

function dealWith(
  secret: bigint,
  constant: ConstantTerm,
  { holders, context, random, labelsProofs }: Prover & { holders: Holders; context: Uint8Array },
): PvssDealing {
  const { keys, threshold } = holders;
  assert(
    threshold >= 1 && threshold <= keys.length,
    "the threshold is between 1 and the number of holders",
  );
  const randomSecrets = Array.from({ length: countSecrets(holders) - 1 }, () =>
    scalars.from(random(64)),
  );
  const secrets = [secret, ...randomSecrets];
  const shares = keys.map((key, i): EncryptedShare => {
    const element = elementOfKey(key);
    assert(element !== undefined, "a holder's key is sound");
    const ephemeralSecret = secrets[threshold + i] ?? 0n;
    const ciphertext = secretSum([
      [constant.base, secret],
      [groupGenerator, evaluateHigherTerms(secrets, holders, i + 1)],
      [element, ephemeralSecret],
    ]);
    return {
      ephemeralKey: writeElement(secretSum([[groupGenerator, ephemeralSecret]])),
      ciphertext: writeElement(
        constant.known.reduce((sum, element) => sum.add(element), ciphertext),
      ),
    };
  });
  const equations = dealingEquations(shares, holders, constant);
  assert(equations !== undefined, "shares that we encoded can be decoded");
  const statement = { kind: constant.kind, equations, secrets, labelsProofs };
  return { shares, proof: prove(dealingTranscript(context, shares, holders), statement, random) };
}

const newSecretTerm: ConstantTerm = {
  kind: "pvss-dealing",
  base: groupGenerator,
  known: [],
  constraints: [],
};

/** A new secret that can be shared. */
export interface NewSecret {
  /** The symmetric key that is derived from the secret, 32 bytes. */
  readonly key: Uint8Array;
  /** Deals shares of the secret. They are valid only in `context`. */
  readonly deal: (holders: Holders, context: Uint8Array) => PvssDealing;
}

/** Generates a secret. `random(count)` returns `count` random bytes. */
export function newSecret(random: Prover["random"]): NewSecret {
  const secret = scalars.from(random(64));
  return {
    key: deriveKey(secretSum([[groupGenerator, secret]])),
    deal: (holders, context) => dealWith(secret, newSecretTerm, { holders, context, random }),
  };
}

function deriveKey(secret: Element): Uint8Array {
  return sha512Half(canonicalBytes(secret));
}

function verifyDealing(
  { shares, proof }: PvssDealing,
  constant: ConstantTerm,
  { holders, context }: { readonly holders: Holders; readonly context: Uint8Array },
): boolean {
  if (shares.length !== holders.keys.length) return false;
  const equations = dealingEquations(shares, holders, constant);
  if (equations === undefined) return false;
  const statement = { kind: constant.kind, equations, secrets: countSecrets(holders) };
  return verifyProof(dealingTranscript(context, shares, holders), statement, proof);
}

/** Verifies that all holders received a share of the same secret. */
export function isPvssDealingValid(
  dealing: PvssDealing,
  holders: Holders,
  context: Uint8Array,
): boolean {
  return verifyDealing(dealing, newSecretTerm, { holders, context });
}

/** A decrypted share as a constant term: the ciphertext minus the holder's secret scalar times the ephemeral key. */
function shareTerm(share: EncryptedShare, key: PublicKey): ConstantTerm | undefined {
  const ephemeralKey = readElement(share.ephemeralKey);
  const ciphertext = readElement(share.ciphertext);
  const element = elementOfKey(key);
  if (ephemeralKey === undefined || ciphertext === undefined || element === undefined)
    return undefined;
  const constraints = [{ sum: element, terms: [[groupGenerator, firstSecret]] }] as const;
  return { kind: "pvss-resharing", base: ephemeralKey.negate(), known: [ciphertext], constraints };
}

/** A key pair to which shares are encrypted. */
export interface HolderKey {
  readonly publicKey: PublicKey;
  readonly seed: Uint8Array;
}

/**
 * Reshares one share to new holders. {@link combineResharings} turns a threshold of resharings into new shares of the
 * same secret.
 */
export function reshare(
  held: HeldShare,
  { publicKey, seed }: HolderKey,
  options: Prover & { readonly holders: Holders },
): PvssDealing {
  const constant = shareTerm(held.share, publicKey);
  assert(constant !== undefined, "a holder's share was checked");
  const context = holderContext(held, publicKey);
  return dealWith(scalarOfSeed(seed), constant, { ...options, context });
}

/** Verifies that the holder of `holderKey` reshared its own share. */
export function isResharingValid(
  dealing: PvssDealing,
  held: HeldShare & { readonly holderKey: PublicKey },
  holders: Holders,
): boolean {
  const constant = shareTerm(held.share, held.holderKey);
  const context = holderContext(held, held.holderKey);
  return constant !== undefined && verifyDealing(dealing, constant, { holders, context });
}

/** A point that a holder decrypted, with the proof of correct decryption. */
export interface Decryption {
  readonly value: EncodedElement;
  readonly proof: Proof;
}

/** Length of the proof in a {@link Decryption}, in bytes. */
export const decryptionProofBytes: number = proofBytes(1);

function decryptionEquations({
  share,
  value,
  holderKey,
}: {
  readonly share: EncryptedShare;
  value: EncodedElement;
  holderKey: PublicKey;
}): readonly Equation[] | undefined {
  const constant = shareTerm(share, holderKey);
  const element = readElement(value);
  if (constant === undefined || element === undefined) return undefined;
  const { base, known, constraints } = constant;
  const sum = known.reduce((left, term) => left.subtract(term), element);
  return [...constraints, { sum, terms: [[base, firstSecret]] }];
}

function decryptionTranscript(held: HeldShare, key: PublicKey, value: EncodedElement): Uint8Array {
  return concatBytes([holderContext(held, key), sentBytes(value)]);
}

/** Decrypts a share for publication, and proves that the decryption is correct. */
export function revealShare(
  held: HeldShare & Pick<Prover, "labelsProofs">,
  { publicKey, seed }: HolderKey,
  random: Prover["random"],
): Decryption {
  const { share, labelsProofs } = held;
  const constant = shareTerm(share, publicKey);
  assert(constant !== undefined, "a holder's share was checked");
  const secret = scalarOfSeed(seed);
  const unblinding = secretSum([[constant.base, secret]]);
  const value = writeElement(constant.known.reduce((sum, element) => sum.add(element), unblinding));
  const equations = decryptionEquations({ share, value, holderKey: publicKey });
  assert(equations !== undefined, "a share that we encoded can be decoded");
  const proof = prove(
    decryptionTranscript(held, publicKey, value),
    { kind: "pvss-decryption", equations, secrets: [secret], labelsProofs },
    random,
  );
  return { value, proof };
}

/** Verifies that a value is the decrypted share of the holder of `holderKey`. */
export function isDecryptionValid(
  { value, proof }: Decryption,
  held: HeldShare & { readonly holderKey: PublicKey },
): boolean {
  const { share, holderKey } = held;
  const equations = decryptionEquations({ share, value, holderKey });
  if (equations === undefined) return false;
  return verifyProof(
    decryptionTranscript(held, holderKey, value),
    { kind: "pvss-decryption", equations, secrets: 1 },
    proof,
  );
}

/** Returns the Lagrange coefficients for interpolating the value at 0 from the values at `indexes`. */
export function lagrangeCoefficients(indexes: readonly number[]): readonly bigint[] {
  return indexes.map((index) =>
    indexes
      .filter((other) => other !== index)
      .reduce((weight, other) => {
        const denominator = scalars.subtract(BigInt(other), BigInt(index));
        return scalars.divide(scalars.multiply(weight, BigInt(other)), denominator);
      }, 1n),
  );
}

/** Interpolates the value at 0 from points that are keyed by holder index. */
function interpolateAtZero(values: ReadonlyMap<number, EncodedElement | undefined>): Element {
  const coefficients = lagrangeCoefficients([...values.keys()]);
  return publicSum(
    [...values.values()].map((encoded, i) => {
      const element = encoded && readElement(encoded);
      assert(element !== undefined, "only verified shares are interpolated");
      return [element, coefficients[i] ?? 0n] as const;
    }),
  );
}

/** Reconstructs the symmetric key from a threshold of verified, decrypted shares, keyed by holder index (from 1). */
export function reconstructKey(shares: ReadonlyMap<number, EncodedElement>): Uint8Array {
  return deriveKey(interpolateAtZero(shares));
}

/** Returns the new holders' encrypted shares, from a threshold of resharings keyed by old holder index (from 1). */
export function combineResharings(
  resharings: ReadonlyMap<number, readonly EncryptedShare[]>,
): readonly EncryptedShare[] {
  const [firstResharing = []] = resharings.values();
  const combine = (i: number, field: keyof EncryptedShare): EncodedElement =>
    writeElement(
      interpolateAtZero(
        new Map([...resharings].map(([dealer, shares]) => [dealer, shares[i]?.[field]])),
      ),
    );
  return firstResharing.map((_, i) => ({
    ephemeralKey: combine(i, "ephemeralKey"),
    ciphertext: combine(i, "ciphertext"),
  }));
}
