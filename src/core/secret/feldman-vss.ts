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
import { type Equation, isProven, proofBytes, prove } from "./linear-proof.ts";
import { type HolderKey, type Holders, type SealedShare, type Shown, weights } from "./pvss.ts";
import { deriveShareKey } from "./share-key.ts";

/**
 * Feldman verifiable secret sharing (1987), with shares encrypted by ECDH. Share j is the value at j of a random
 * polynomial of degree `needs` − 1, and the secret is its value at 0. The commitments to the coefficients are public, but
 * only its holder can check a share against them. `pedpop.ts` adds what makes a complaint about a wrong share safe.
 */
export interface DealtNumber {
  /** The coefficients times the generator, the constant first. */
  readonly coefficients: readonly Uint8Array[];
  readonly shares: readonly SealedShare[];
  /** Proves that the dealer knows the number. Otherwise it could choose one that cancels those of others. */
  readonly proof: Uint8Array;
  /** Absent in protocol version 1, which encrypts shares to the block keys and proves nothing about ephemeral keys. */
  readonly encryption?: ShareEncryption;
}

/** To which keys the shares of a dealing are encrypted, and the proofs that the dealer knows each ephemeral key. */
export interface ShareEncryption {
  readonly recipients: readonly PublicKey[];
  readonly proofs: readonly Uint8Array[];
}

/** Length of the proof of {@link DealtNumber}, in bytes. */
export const numberProofBytes: number = proofBytes(1);

type Random = (count: number) => Uint8Array;

/** A random number. */
export const randomNumber = (random: Random): bigint => scalars.from(random(64));

/** Bytes that hide a share: they follow from a point that only its dealer and its holder know. */
function hider(point: Uint8Array, about: Uint8Array): bigint {
  return scalars.from(sha512(point, about));
}

const ofShare = (about: Uint8Array, place: number): Uint8Array =>
  concatBytes([about, bigEndian(place, 2)]);

/** For whom a secret is shared. `about` is the context: the shares and proofs are valid in no other one. */
export interface DealingOptions {
  readonly holders: Holders;
  readonly about: Uint8Array;
  readonly random: Random;
}

/** Shares a secret as protocol version 1 does. */
export function dealNumber(number: bigint, options: DealingOptions): DealtNumber {
  const ephemerals = options.holders.keys.map(() => randomNumber(options.random));
  return encryptShares(number, ephemerals, options);
}

/** Shares a secret, and encrypts each share with the ephemeral secret key of the same index. */
export function encryptShares(
  number: bigint,
  ephemerals: readonly bigint[],
  { holders, about, random }: DealingOptions,
): DealtNumber {
  const { keys, needs } = holders;
  assert(needs >= 1 && needs <= keys.length, "the shares suffice");
  const others = Array.from({ length: needs - 1 }, () => randomNumber(random));
  const polynomial = [number, ...others];
  const coefficients = polynomial.map(writeMultiple);
  const shares = keys.map((key, i): SealedShare => {
    const element = elementOfKey(key);
    assert(element !== undefined, "a holder's key is sound");
    const place = BigInt(i + 1);
    const share = polynomial.reduceRight(
      (sum, one) => scalars.add(scalars.multiply(sum, place), one),
      0n,
    );
    const blind = defined(ephemerals[i], "an ephemeral key for each holder");
    const point = writeElement(secretSum([[element, blind]]));
    return {
      mask: writeMultiple(blind),
      masked: scalars.write(scalars.add(share, hider(point, ofShare(about, i + 1)))),
    };
  });
  const equations = knowledge(coefficients);
  assert(equations !== undefined, "own elements can be read");
  const proof = prove(statement(about, coefficients), { equations, secrets: [number] }, random);
  return { coefficients, shares, proof };
}

const first = (secrets: readonly bigint[]): bigint => secrets[0] ?? 0n;

/** The statement of a Schnorr proof that the prover knows the discrete logarithm of the first of these points. */
export function knowledge([constant]: readonly Uint8Array[]): readonly Equation[] | undefined {
  const sum = constant && readElement(constant);
  return sum && [{ sum, terms: [[groupGenerator, first]] }];
}

const statement = (about: Uint8Array, coefficients: readonly Uint8Array[]): Uint8Array =>
  concatBytes([about, ...coefficients]);

/** Whether a dealing has the right form, and its dealer knows the number. Nobody but its holder can check a share. */
export function isNumberDealt(
  { coefficients, shares, proof }: DealtNumber,
  { keys, needs }: Holders,
  about: Uint8Array,
): boolean {
  // One coefficient more would raise the number of shares that are needed.
  if (coefficients.length !== needs || shares.length !== keys.length) return false;
  const elements = coefficients.map(readElement);
  const [constant] = elements;
  const equations = knowledge(coefficients);
  if (elements.includes(undefined) || constant?.is0() !== false || equations === undefined)
    return false;
  if (shares.some(({ mask }) => readElement(mask) === undefined)) return false;
  return isProven(statement(about, coefficients), { equations, secrets: 1 }, proof);
}

/** What the share at a place is, times the generator. */
export function shareAt(coefficients: readonly Uint8Array[], place: number): Element {
  assert(place > 0 && coefficients.length > 0, "the value at 0 is the secret");
  const [last, ...rest] = coefficients.toReversed().map((one) => {
    const element = readElement(one);
    assert(element !== undefined, "coefficients were checked");
    return element;
  });
  assert(last !== undefined, "a polynomial has a coefficient");
  // Horner's rule, with small factors.
  return rest.reduce((sum, one) => publicSum([[sum, BigInt(place)]]).add(one), last);
}

/** Decrypts a share, given its holder's block key; `undefined` if it does not match the commitments. */
export function openNumber(
  { coefficients, shares, encryption }: DealtNumber,
  { place, key, about }: { readonly place: number; readonly key: HolderKey; about: Uint8Array },
): bigint | undefined {
  const share = shares[place - 1];
  const mask = share && readElement(share.mask);
  if (share === undefined || mask === undefined) return undefined;
  const { seed } = encryption === undefined ? key : deriveShareKey(key, "dkg");
  const point = writeElement(secretSum([[mask, scalarOfSeed(seed)]]));
  return opened({ coefficients, share, point }, ofShare(about, place), place);
}

function opened(
  of: {
    readonly coefficients: readonly Uint8Array[];
    readonly share: SealedShare;
    readonly point: Uint8Array;
  },
  about: Uint8Array,
  place: number,
): bigint | undefined {
  const number = scalars.subtract(scalars.from(of.share.masked), hider(of.point, about));
  if (number === 0n) return undefined;
  const isRight = secretSum([[groupGenerator, number]]).equals(shareAt(of.coefficients, place));
  return isRight ? number : undefined;
}

function opening(
  { mask }: SealedShare,
  key: PublicKey,
  point: Uint8Array,
): readonly Equation[] | undefined {
  const [element, masked, sum] = [elementOfKey(key), readElement(mask), readElement(point)];
  if (element === undefined || masked === undefined || sum === undefined) return undefined;
  return [
    { sum: element, terms: [[groupGenerator, first]] },
    { sum, terms: [[masked, first]] },
  ];
}

const openingBytes = (
  { mask, masked }: SealedShare,
  key: PublicKey,
  { about, point }: { about: Uint8Array; point: Uint8Array },
): Uint8Array => concatBytes([about, fromHex(key), mask, masked, point]);

/** A share of a dealing, and the key that decrypts it. */
export interface Recipient {
  readonly place: number;
  readonly key: HolderKey;
  readonly about: Uint8Array;
}

/**
 * Returns the ECDH secret of one share, with a proof that it is correct (Chaum and Pedersen 1992). This multiplies the
 * secret key by a point that the dealer chose, so it decrypts every ciphertext with that point. Call it only through
 * `blame`, which checks that the dealer knows the ephemeral key.
 */
export function revealSharedSecret(
  { shares }: Pick<DealtNumber, "shares">,
  { place, key, about }: Recipient,
  random: Random,
): Shown {
  const share = shares[place - 1];
  const mask = share && readElement(share.mask);
  assert(share !== undefined && mask !== undefined, "the form of a dealing was checked");
  const secret = scalarOfSeed(key.seed);
  const value = writeElement(secretSum([[mask, secret]]));
  const equations = opening(share, key.publicKey, value);
  assert(equations !== undefined, "own elements can be read");
  const bytes = openingBytes(share, key.publicKey, { about, point: value });
  return { value, proof: prove(bytes, { equations, secrets: [secret] }, random) };
}

/** Whether a holder is right to complain: `undefined` if its proof is false, which says nothing about the dealer. */
export function isWronged(
  { coefficients, shares }: DealtNumber,
  { value, proof }: Shown,
  of: { readonly place: number; readonly by: PublicKey; about: Uint8Array },
): boolean | undefined {
  const { place, by, about } = of;
  const share = shares[place - 1];
  const equations = share && opening(share, by, value);
  if (share === undefined || equations === undefined) return undefined;
  if (!isProven(openingBytes(share, by, { about, point: value }), { equations, secrets: 1 }, proof))
    return undefined;
  const number = opened({ coefficients, share, point: value }, ofShare(about, place), place);
  return number === undefined;
}

/**
 * Joins dealings to one. The numbers of several dealers add up to a new one that none of them knows; those that the
 * holders of an old one dealt give that one again (`again`). The keys of the map are the places of the dealers.
 */
export function joinCoefficients(
  dealt: ReadonlyMap<number, Pick<DealtNumber, "coefficients">>,
  again: boolean,
): readonly Uint8Array[] {
  const counts = countsOf([...dealt.keys()], again);
  const [any] = dealt.values();
  assert(any !== undefined, "somebody dealt");
  return any.coefficients.map((_, i) =>
    writeSum(
      [...dealt.values()].map(({ coefficients }, by) => {
        const element = readElement(coefficients[i] ?? new Uint8Array(0));
        assert(element !== undefined, "coefficients were checked");
        return [element, counts[by] ?? 0n] as const;
      }),
    ),
  );
}

/** A holder's share of the joined number, from what each dealer gave it. */
export function joinShares(shares: ReadonlyMap<number, bigint>, again: boolean): bigint {
  const counts = countsOf([...shares.keys()], again);
  return [...shares.values()].reduce(
    (sum, share, by) => scalars.add(sum, scalars.multiply(share, counts[by] ?? 0n)),
    0n,
  );
}

const countsOf = (places: readonly number[], again: boolean): readonly bigint[] =>
  again ? weights(places) : places.map(() => 1n);
