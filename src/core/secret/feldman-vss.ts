import { assert, bigEndian, concatBytes, defined, fromHex, type PublicKey } from "../base/index.ts";
import {
  type Element,
  elementOfKey,
  groupGenerator,
  publicSum,
  readElement,
  scalarOfSeed,
  scalars,
  secretSum,
  sha512,
  writeElement,
  writeMultiple,
  writeSum,
} from "../crypto/index.ts";
import { type Equation, proofBytes, prove, verifyProof } from "./linear-proof.ts";
import {
  type Decryption,
  type EncryptedShare,
  type HolderKey,
  type Holders,
  lagrangeCoefficients,
} from "./pvss.ts";
import { deriveShareKey } from "./share-key.ts";

/**
 * A dealing of Feldman's verifiable secret sharing (VSS, 1987), with shares encrypted by ECDH. Share j is the value at
 * j of a random polynomial of degree `threshold` − 1, and the secret is its value at 0. The commitments to the
 * coefficients are public, but only its holder can verify a share against them. `pedpop.ts` adds what makes a complaint
 * about an invalid share safe.
 */
export interface VssDealing {
  /** Commitments to the coefficients: each one times the generator, the constant term first. */
  readonly coefficients: readonly Uint8Array[];
  readonly shares: readonly EncryptedShare[];
  /**
   * Proves that the dealer knows the secret. Otherwise it could choose one that cancels the other dealers' (rogue-key
   * attack).
   */
  readonly proof: Uint8Array;
  /** Absent in protocol version 1, which encrypts shares to the block keys and proves nothing about ephemeral keys. */
  readonly encryption?: ShareEncryption;
}

/**
 * The keys to which a dealing's shares are encrypted, and the proofs that the dealer knows each ephemeral secret key.
 */
export interface ShareEncryption {
  readonly recipients: readonly PublicKey[];
  readonly proofs: readonly Uint8Array[];
}

/** Length of a Schnorr or Chaum-Pedersen proof about one scalar, in bytes. */
export const scalarProofBytes: number = proofBytes(1);

type Random = (count: number) => Uint8Array;

/** Returns a uniformly random scalar. */
export const randomScalar = (random: Random): bigint => scalars.from(random(64));

/** The one-time pad of a share. It is derived from the ECDH secret, which only the dealer and the holder know. */
function sharePad(point: Uint8Array, context: Uint8Array): bigint {
  return scalars.from(sha512(point, context));
}

const shareContext = (context: Uint8Array, index: number): Uint8Array =>
  concatBytes([context, bigEndian(index, 2)]);

/** The recipients of a dealing. Its shares and proofs are valid only in `context`. */
export interface DealingOptions {
  readonly holders: Holders;
  readonly context: Uint8Array;
  readonly random: Random;
}

/** Shares a secret scalar as protocol version 1 does. */
export function dealVss(secret: bigint, options: DealingOptions): VssDealing {
  const ephemerals = options.holders.keys.map(() => randomScalar(options.random));
  return encryptShares(secret, ephemerals, options);
}

/** Shares a secret, and encrypts each share with the ephemeral secret key of the same index. */
export function encryptShares(
  secret: bigint,
  ephemerals: readonly bigint[],
  { holders, context, random }: DealingOptions,
): VssDealing {
  const { keys, threshold } = holders;
  assert(
    threshold >= 1 && threshold <= keys.length,
    "the threshold is between 1 and the number of holders",
  );
  const higherCoefficients = Array.from({ length: threshold - 1 }, () => randomScalar(random));
  const polynomial = [secret, ...higherCoefficients];
  const coefficients = polynomial.map(writeMultiple);
  const shares = keys.map((key, i): EncryptedShare => {
    const element = elementOfKey(key);
    assert(element !== undefined, "a holder's key is sound");
    const x = BigInt(i + 1);
    const share = polynomial.reduceRight(
      (sum, coefficient) => scalars.add(scalars.multiply(sum, x), coefficient),
      0n,
    );
    const ephemeral = defined(ephemerals[i], "an ephemeral key for each holder");
    const point = writeElement(secretSum([[element, ephemeral]]));
    return {
      ephemeralKey: writeMultiple(ephemeral),
      ciphertext: scalars.write(scalars.add(share, sharePad(point, shareContext(context, i + 1)))),
    };
  });
  const equations = schnorrStatement(coefficients);
  assert(equations !== undefined, "points that we encoded can be decoded");
  const proof = prove(
    dealingTranscript(context, coefficients),
    { equations, secrets: [secret] },
    random,
  );
  return { coefficients, shares, proof };
}

const firstSecret = (secrets: readonly bigint[]): bigint => secrets[0] ?? 0n;

/** The statement of a Schnorr proof that the prover knows the discrete logarithm of the first of these points. */
export function schnorrStatement([constant]: readonly Uint8Array[]):
  | readonly Equation[]
  | undefined {
  const sum = constant && readElement(constant);
  return sum && [{ sum, terms: [[groupGenerator, firstSecret]] }];
}

const dealingTranscript = (context: Uint8Array, coefficients: readonly Uint8Array[]): Uint8Array =>
  concatBytes([context, ...coefficients]);

/** Checks that a dealing is well formed and that its dealer knows the secret. Only its holder can verify a share. */
export function isVssDealingValid(
  { coefficients, shares, proof }: VssDealing,
  { keys, threshold }: Holders,
  context: Uint8Array,
): boolean {
  // An extra coefficient would raise the threshold.
  if (coefficients.length !== threshold || shares.length !== keys.length) return false;
  const elements = coefficients.map(readElement);
  const [constant] = elements;
  const equations = schnorrStatement(coefficients);
  if (elements.includes(undefined) || constant?.is0() !== false || equations === undefined)
    return false;
  if (shares.some(({ ephemeralKey }) => readElement(ephemeralKey) === undefined)) return false;
  return verifyProof(dealingTranscript(context, coefficients), { equations, secrets: 1 }, proof);
}

/** Returns the verification share of a participant: its secret share times the generator. */
export function verificationShare(coefficients: readonly Uint8Array[], index: number): Element {
  assert(index > 0 && coefficients.length > 0, "the value at 0 is the secret");
  const [last, ...rest] = coefficients.toReversed().map((bytes) => {
    const element = readElement(bytes);
    assert(element !== undefined, "coefficients were checked");
    return element;
  });
  assert(last !== undefined, "a polynomial has a coefficient");
  // Horner's rule keeps the multipliers small.
  return rest.reduce((sum, commitment) => publicSum([[sum, BigInt(index)]]).add(commitment), last);
}

/** Decrypts a share, given its holder's block key; `undefined` if it does not match the commitments. */
export function decryptVssShare(
  { coefficients, shares, encryption }: VssDealing,
  { index, key, context }: { readonly index: number; readonly key: HolderKey; context: Uint8Array },
): bigint | undefined {
  const share = shares[index - 1];
  const ephemeralKey = share && readElement(share.ephemeralKey);
  if (share === undefined || ephemeralKey === undefined) return undefined;
  const { seed } = encryption === undefined ? key : deriveShareKey(key, "dkg");
  const point = writeElement(secretSum([[ephemeralKey, scalarOfSeed(seed)]]));
  return unpadShare({ coefficients, share, point }, shareContext(context, index), index);
}

/** Removes the pad from a share; `undefined` if the result does not match the commitments. */
function unpadShare(
  encrypted: {
    readonly coefficients: readonly Uint8Array[];
    readonly share: EncryptedShare;
    readonly point: Uint8Array;
  },
  context: Uint8Array,
  index: number,
): bigint | undefined {
  const share = scalars.subtract(
    scalars.from(encrypted.share.ciphertext),
    sharePad(encrypted.point, context),
  );
  if (share === 0n) return undefined;
  const isValid = secretSum([[groupGenerator, share]]).equals(
    verificationShare(encrypted.coefficients, index),
  );
  return isValid ? share : undefined;
}

/** The Chaum-Pedersen statement that `point` is the ECDH secret of `key` and the share's ephemeral key. */
function ecdhStatement(
  { ephemeralKey }: EncryptedShare,
  key: PublicKey,
  point: Uint8Array,
): readonly Equation[] | undefined {
  const [element, ephemeral, sum] = [
    elementOfKey(key),
    readElement(ephemeralKey),
    readElement(point),
  ];
  if (element === undefined || ephemeral === undefined || sum === undefined) return undefined;
  return [
    { sum: element, terms: [[groupGenerator, firstSecret]] },
    { sum, terms: [[ephemeral, firstSecret]] },
  ];
}

const ecdhTranscript = (
  { ephemeralKey, ciphertext }: EncryptedShare,
  key: PublicKey,
  { context, point }: { context: Uint8Array; point: Uint8Array },
): Uint8Array => concatBytes([context, fromHex(key), ephemeralKey, ciphertext, point]);

/** The holder of one share of a dealing, with the key that decrypts it. */
export interface Recipient {
  readonly index: number;
  readonly key: HolderKey;
  readonly context: Uint8Array;
}

/**
 * Returns the ECDH secret of one share, with a proof that it is correct (Chaum and Pedersen 1992). This multiplies the
 * secret key by a point that the dealer chose, so it decrypts every ciphertext with that point. Call it only through
 * `blame`, which checks that the dealer knows the ephemeral key.
 */
export function revealSharedSecret(
  { shares }: Pick<VssDealing, "shares">,
  { index, key, context }: Recipient,
  random: Random,
): Decryption {
  const share = shares[index - 1];
  const ephemeralKey = share && readElement(share.ephemeralKey);
  assert(share !== undefined && ephemeralKey !== undefined, "the form of a dealing was checked");
  const secret = scalarOfSeed(key.seed);
  const value = writeElement(secretSum([[ephemeralKey, secret]]));
  const equations = ecdhStatement(share, key.publicKey, value);
  assert(equations !== undefined, "points that we encoded can be decoded");
  const bytes = ecdhTranscript(share, key.publicKey, { context, point: value });
  return { value, proof: prove(bytes, { equations, secrets: [secret] }, random) };
}

/**
 * Judges a holder's complaint: true if its share is invalid, false if the share is valid. Returns `undefined` if the
 * proof of the ECDH secret fails, which shows nothing about the dealer.
 */
export function isComplaintValid(
  { coefficients, shares }: VssDealing,
  { value, proof }: Decryption,
  holder: { readonly index: number; readonly holderKey: PublicKey; context: Uint8Array },
): boolean | undefined {
  const { index, holderKey, context } = holder;
  const share = shares[index - 1];
  const equations = share && ecdhStatement(share, holderKey, value);
  if (share === undefined || equations === undefined) return undefined;
  if (
    !verifyProof(
      ecdhTranscript(share, holderKey, { context, point: value }),
      { equations, secrets: 1 },
      proof,
    )
  )
    return undefined;
  const decrypted = unpadShare(
    { coefficients, share, point: value },
    shareContext(context, index),
    index,
  );
  return decrypted === undefined;
}

/**
 * Combines the commitments of several dealings, keyed by dealer index. In a DKG the dealers' secrets add up to a new
 * secret that none of them knows. In a resharing each dealer dealt its own share, and Lagrange interpolation preserves
 * the old secret.
 */
export function combineCommitments(
  dealings: ReadonlyMap<number, Pick<VssDealing, "coefficients">>,
  isResharing: boolean,
): readonly Uint8Array[] {
  const multipliers = dealerWeights([...dealings.keys()], isResharing);
  const [firstDealing] = dealings.values();
  assert(firstDealing !== undefined, "there is at least one dealing");
  return firstDealing.coefficients.map((_, i) =>
    writeSum(
      [...dealings.values()].map(({ coefficients }, dealer) => {
        const element = readElement(coefficients[i] ?? new Uint8Array(0));
        assert(element !== undefined, "coefficients were checked");
        return [element, multipliers[dealer] ?? 0n] as const;
      }),
    ),
  );
}

/** Combines the shares that a holder received, keyed by dealer index, into its share of the combined secret. */
export function combineShares(shares: ReadonlyMap<number, bigint>, isResharing: boolean): bigint {
  const multipliers = dealerWeights([...shares.keys()], isResharing);
  return [...shares.values()].reduce(
    (sum, share, dealer) => scalars.add(sum, scalars.multiply(share, multipliers[dealer] ?? 0n)),
    0n,
  );
}

const dealerWeights = (indexes: readonly number[], isResharing: boolean): readonly bigint[] =>
  isResharing ? lagrangeCoefficients(indexes) : indexes.map(() => 1n);
