import { assert, bigEndian, concatBytes, defined, fromHex, type PublicKey } from "../base/index.ts";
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
  sha512,
  writeElement,
  writeMultiple,
  writeSum,
} from "../crypto/index.ts";
import {
  type Equation,
  type Proof,
  type Prover,
  proofBytes,
  prove,
  verifyProof,
} from "./linear-proof.ts";
import { type Decryption, type HolderKey, type Holders, lagrangeCoefficients } from "./pvss.ts";
import { deriveShareKey } from "./share-key.ts";

/** A share of a scalar, encrypted to its holder. */
export interface PaddedShare {
  /** A random scalar times the generator. */
  readonly ephemeralKey: EncodedElement;
  /** The share plus its one-time pad, as a scalar of 32 bytes. */
  readonly ciphertext: Uint8Array;
}

/**
 * A dealing of Feldman's verifiable secret sharing (VSS, 1987), with shares encrypted by ECDH. Share j is the value at
 * j of a random polynomial of degree `threshold` − 1, and the secret is its value at 0. The commitments to the
 * coefficients are public, but only its holder can verify a share against them. `pedpop.ts` adds what makes a complaint
 * about an invalid share safe.
 */
export interface VssDealing {
  /** Commitments to the coefficients: each one times the generator, the constant term first. */
  readonly coefficients: readonly EncodedElement[];
  readonly shares: readonly PaddedShare[];
  /**
   * Proves that the dealer knows the secret. Otherwise it could choose one that cancels the other dealers' (rogue-key
   * attack).
   */
  readonly proof: Proof;
  /** Absent in protocol version 1, which encrypts shares to the block keys and proves nothing about ephemeral keys. */
  readonly encryption?: ShareEncryption;
}

/**
 * The keys to which a dealing's shares are encrypted, and the proofs that the dealer knows each ephemeral secret key.
 */
export interface ShareEncryption {
  readonly recipients: readonly PublicKey[];
  readonly proofs: readonly Proof[];
}

/** Length of a Schnorr or Chaum-Pedersen proof about one scalar, in bytes. */
export const scalarProofBytes: number = proofBytes(1);

type Random = Prover["random"];

/** Returns a uniformly random scalar. */
export const randomScalar = (random: Random): bigint => scalars.from(random(64));

/** The one-time pad of a share. It is derived from the ECDH secret, which only the dealer and the holder know. */
function sharePad(secret: Element, position: SharePosition): bigint {
  return hashToPad(canonicalBytes(secret), position);
}

function hashToPad(bytes: Uint8Array, { context, index }: SharePosition): bigint {
  return scalars.from(sha512(bytes, context, bigEndian(index, 2)));
}

/** Identifies a share: the context of its dealing, and its holder's index. */
interface SharePosition {
  readonly index: number;
  readonly context: Uint8Array;
}

/** The recipients of a dealing. Its shares and proofs are valid only in `context`. */
export interface DealingOptions extends Prover {
  readonly holders: Holders;
  readonly context: Uint8Array;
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
  { holders, context, random, labelsProofs }: DealingOptions,
): VssDealing {
  const { keys, threshold } = holders;
  assert(
    threshold >= 1 && threshold <= keys.length,
    "the threshold is between 1 and the number of holders",
  );
  const higherCoefficients = Array.from({ length: threshold - 1 }, () => randomScalar(random));
  const polynomial = [secret, ...higherCoefficients];
  const coefficients = polynomial.map(writeMultiple);
  const shares = keys.map((key, i): PaddedShare => {
    const element = elementOfKey(key);
    assert(element !== undefined, "a holder's key is sound");
    const x = BigInt(i + 1);
    const share = polynomial.reduceRight(
      (sum, coefficient) => scalars.add(scalars.multiply(sum, x), coefficient),
      0n,
    );
    const ephemeral = defined(ephemerals[i], "an ephemeral key for each holder");
    const pad = sharePad(secretSum([[element, ephemeral]]), { context, index: i + 1 });
    return {
      ephemeralKey: writeMultiple(ephemeral),
      ciphertext: scalars.write(scalars.add(share, pad)),
    };
  });
  const equations = schnorrStatement(coefficients);
  assert(equations !== undefined, "points that we encoded can be decoded");
  const proof = prove(
    dealingTranscript(context, coefficients),
    { kind: "vss-secret", equations, secrets: [secret], labelsProofs },
    random,
  );
  return { coefficients, shares, proof };
}

const firstSecret = (secrets: readonly bigint[]): bigint => secrets[0] ?? 0n;

/** The statement of a Schnorr proof that the prover knows the discrete logarithm of the first of these points. */
export function schnorrStatement([constant]: readonly EncodedElement[]):
  | readonly Equation[]
  | undefined {
  const sum = constant && readElement(constant);
  return sum && [{ sum, terms: [[groupGenerator, firstSecret]] }];
}

const dealingTranscript = (
  context: Uint8Array,
  coefficients: readonly EncodedElement[],
): Uint8Array => concatBytes([context, ...coefficients.map(sentBytes)]);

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
  const statement = { kind: "vss-secret", equations, secrets: 1 } as const;
  return verifyProof(dealingTranscript(context, coefficients), statement, proof);
}

/** Returns the verification share of a participant: its secret share times the generator. */
export function verificationShare(coefficients: readonly EncodedElement[], index: number): Element {
  assert(index > 0 && coefficients.length > 0, "the value at 0 is the secret");
  const [last, ...rest] = coefficients.toReversed().map((encoded) => {
    const element = readElement(encoded);
    assert(element !== undefined, "coefficients were checked");
    return element;
  });
  assert(last !== undefined, "a polynomial has a coefficient");
  // Horner's rule keeps the multipliers small.
  return rest.reduce((sum, commitment) => publicSum([[sum, BigInt(index)]]).add(commitment), last);
}

/** The holder of one share of a dealing, with the key that decrypts it. */
export interface Recipient extends SharePosition {
  readonly key: HolderKey;
}

/** Decrypts a share, given its holder's block key; `undefined` if it does not match the commitments. */
export function decryptVssShare(dealing: VssDealing, recipient: Recipient): bigint | undefined {
  const { index, key } = recipient;
  const share = dealing.shares[index - 1];
  const ephemeralKey = share && readElement(share.ephemeralKey);
  if (ephemeralKey === undefined) return undefined;
  const { seed } = dealing.encryption === undefined ? key : deriveShareKey(key, "dkg");
  const secret = secretSum([[ephemeralKey, scalarOfSeed(seed)]]);
  return unpadShare(dealing, index, sharePad(secret, recipient));
}

/** Removes the pad from a share; `undefined` if the result does not match the commitments. */
function unpadShare(
  { coefficients, shares }: VssDealing,
  index: number,
  pad: bigint,
): bigint | undefined {
  const { ciphertext } = defined(shares[index - 1], "the holder has a share");
  const share = scalars.subtract(scalars.from(ciphertext), pad);
  if (share === 0n) return undefined;
  const expected = verificationShare(coefficients, index);
  return secretSum([[groupGenerator, share]]).equals(expected) ? share : undefined;
}

/** The Chaum-Pedersen statement that `secret` is the ECDH secret of `key` and the share's ephemeral key. */
function ecdhStatement(
  { ephemeralKey }: PaddedShare,
  key: PublicKey,
  secret: Element,
): readonly Equation[] | undefined {
  const element = elementOfKey(key);
  const ephemeral = readElement(ephemeralKey);
  if (element === undefined || ephemeral === undefined) return undefined;
  return [
    { sum: element, terms: [[groupGenerator, firstSecret]] },
    { sum: secret, terms: [[ephemeral, firstSecret]] },
  ];
}

function ecdhTranscript(
  { ephemeralKey, ciphertext }: PaddedShare,
  key: PublicKey,
  { context, value }: { readonly context: Uint8Array; readonly value: EncodedElement },
): Uint8Array {
  return concatBytes([
    context,
    fromHex(key),
    sentBytes(ephemeralKey),
    ciphertext,
    sentBytes(value),
  ]);
}

/**
 * Returns the ECDH secret of one share, with a proof that it is correct (Chaum and Pedersen 1992). This multiplies the
 * secret key by a point that the dealer chose, so it decrypts every ciphertext with that point. Call it only through
 * `blame`, which checks that the dealer knows the ephemeral key.
 */
export function revealSharedSecret(
  { shares }: Pick<VssDealing, "shares">,
  { index, key, context, labelsProofs }: Recipient & Pick<Prover, "labelsProofs">,
  random: Random,
): Decryption {
  const share = shares[index - 1];
  const ephemeralKey = share && readElement(share.ephemeralKey);
  assert(share !== undefined && ephemeralKey !== undefined, "the form of a dealing was checked");
  const scalar = scalarOfSeed(key.seed);
  const secret = secretSum([[ephemeralKey, scalar]]);
  const equations = defined(ecdhStatement(share, key.publicKey, secret), "our key is a point");
  const value = writeElement(secret);
  const transcript = ecdhTranscript(share, key.publicKey, { context, value });
  const statement = { kind: "vss-blame", equations, secrets: [scalar], labelsProofs } as const;
  return { value, proof: prove(transcript, statement, random) };
}

/** The holder that complains about its share. */
interface Accuser extends SharePosition {
  readonly holderKey: PublicKey;
}

/** The ECDH secret in a complaint; `undefined` if its proof fails. */
function provenSecret(
  { shares }: VssDealing,
  { value, proof }: Decryption,
  { index, holderKey, context }: Accuser,
): Element | undefined {
  const share = shares[index - 1];
  const secret = readElement(value);
  const equations = share && secret && ecdhStatement(share, holderKey, secret);
  if (share === undefined || equations === undefined) return undefined;
  const transcript = ecdhTranscript(share, holderKey, { context, value });
  const statement = { kind: "vss-blame", equations, secrets: 1 } as const;
  return verifyProof(transcript, statement, proof) ? secret : undefined;
}

/**
 * Judges a holder's complaint: true if its share is invalid, false if the share is valid. Returns `undefined` if the
 * proof of the ECDH secret fails, which shows nothing about the dealer.
 */
export function isComplaintValid(
  dealing: VssDealing,
  complaint: Decryption,
  accuser: Accuser,
): boolean | undefined {
  const secret = provenSecret(dealing, complaint, accuser);
  return secret && unpadShare(dealing, accuser.index, sharePad(secret, accuser)) === undefined;
}

/**
 * {@link isComplaintValid} as protocol versions 1 to 4 execute it. It is wrong: it derives the pad from the encoding
 * that the accuser chose, so that any share can be made to look invalid. Every host must still compute the same state
 * for such a network. Use it for nothing else.
 */
export function isComplaintValidBeforeV5(
  dealing: VssDealing,
  complaint: Decryption,
  accuser: Accuser,
): boolean | undefined {
  const pad = hashToPad(sentBytes(complaint.value), accuser);
  const secret = provenSecret(dealing, complaint, accuser);
  return secret && unpadShare(dealing, accuser.index, pad) === undefined;
}

/**
 * Combines the commitments of several dealings, keyed by dealer index. In a DKG the dealers' secrets add up to a new
 * secret that none of them knows. In a resharing each dealer dealt its own share, and Lagrange interpolation preserves
 * the old secret.
 */
export function combineCommitments(
  dealings: ReadonlyMap<number, Pick<VssDealing, "coefficients">>,
  isResharing: boolean,
): readonly EncodedElement[] {
  const multipliers = dealerWeights([...dealings.keys()], isResharing);
  const [firstDealing] = dealings.values();
  assert(firstDealing !== undefined, "there is at least one dealing");
  return firstDealing.coefficients.map((_, i) =>
    writeSum(
      [...dealings.values()].map(({ coefficients }, dealer) => {
        const element = coefficients[i] && readElement(coefficients[i]);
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
