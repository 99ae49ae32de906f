import { assert, concatBytes, fromHex, type PublicKey } from "../base/index.ts";
import {
  type Element,
  elementOfKey,
  groupGenerator,
  publicSum,
  readElement,
  scalarOfSeed,
  scalars,
  secretSum,
  sha512Half,
  writeElement,
} from "../crypto/index.ts";
import { type Equation, isProven, proofBytes, prove } from "./linear-proof.ts";

/**
 * Sharing of a secret among keys, so that everybody can check it (after Schoenmakers 1999): share j is the value at j of a
 * random polynomial of degree `needs` − 1, and the secret its value at 0, all times the generator. Each share is sealed
 * for its holder (ElGamal). Proofs show that it is a share and, later, that the holder showed it, or dealt it to others.
 */
export interface SealedShare {
  /** A random number times the generator. */
  readonly mask: Uint8Array;
  /** The share, plus that number times the holder's key. */
  readonly masked: Uint8Array;
}

/** Who gets shares, in the order of their numbers, and how many of these open the secret. */
export interface Holders {
  readonly keys: readonly PublicKey[];
  readonly needs: number;
}

/** Shares for all holders, and the proof that they belong together. */
export interface Dealt {
  readonly shares: readonly SealedShare[];
  readonly proof: Uint8Array;
}

/** A holder's share, with the bytes that say what it is a share of. */
export interface Held {
  readonly about: Uint8Array;
  readonly share: SealedShare;
}

type Random = (count: number) => Uint8Array;

/** What the polynomial has at 0: `known` plus the first secret times `base`. */
interface Constant {
  readonly base: Element;
  readonly known: readonly Element[];
  /** What else the first secret must fulfil. */
  readonly also: readonly Equation[];
}

const first = (secrets: readonly bigint[]): bigint => secrets[0] ?? 0n;

/** The value at a place of the polynomial whose coefficients follow the first secret, without its constant. */
function rest(secrets: readonly bigint[], { needs }: Holders, place: number): bigint {
  let sum = 0n;
  for (let i = needs - 1; i > 0; i--)
    sum = scalars.multiply(scalars.add(sum, secrets[i] ?? 0n), BigInt(place));
  return sum;
}

const secretsOf = ({ keys, needs }: Holders): number => needs + keys.length;

/** Length of the proof of {@link Dealt}, in bytes. */
export function dealtProofBytes(holders: Holders): number {
  return proofBytes(secretsOf(holders));
}

/** What shares must fulfil to be those of one polynomial; `undefined` if some bytes are no elements. */
function equationsOf(
  shares: readonly SealedShare[],
  holders: Holders,
  { base, known, also }: Constant,
): readonly Equation[] | undefined {
  const equations: Equation[] = [...also];
  for (const [i, { mask, masked }] of shares.entries()) {
    const [one, two] = [readElement(mask), readElement(masked)];
    const key = elementOfKey(holders.keys[i] ?? ("" as PublicKey));
    if (one === undefined || two === undefined || key === undefined) return undefined;
    const blind = (secrets: readonly bigint[]): bigint => secrets[holders.needs + i] ?? 0n;
    equations.push(
      { sum: one, terms: [[groupGenerator, blind]] },
      {
        sum: known.reduce((sum, element) => sum.subtract(element), two),
        terms: [
          [base, first],
          [groupGenerator, (secrets) => rest(secrets, holders, i + 1)],
          [key, blind],
        ],
      },
    );
  }
  return equations;
}

const bytesOf = ({ mask, masked }: SealedShare): readonly Uint8Array[] => [mask, masked];

/** The bytes that a proof is about. It names everything in the equations: nobody may choose any of that afterwards. */
function statement(
  about: Uint8Array,
  shares: readonly SealedShare[],
  { keys, needs }: Holders,
): Uint8Array {
  const to = [Uint8Array.of(needs), ...keys.map(fromHex)];
  return concatBytes([about, ...to, ...shares.flatMap(bytesOf)]);
}

/** The same for a proof by the holder of a share. */
function ofHolder({ about, share }: Held, key: PublicKey): Uint8Array {
  return concatBytes([about, fromHex(key), ...bytesOf(share)]);
}

function dealWith(
  secret: bigint,
  constant: Constant,
  { holders, about, random }: { holders: Holders; about: Uint8Array; random: Random },
): Dealt {
  const { keys, needs } = holders;
  assert(needs >= 1 && needs <= keys.length, "the shares suffice");
  const others = Array.from({ length: secretsOf(holders) - 1 }, () => scalars.from(random(64)));
  const secrets = [secret, ...others];
  const shares = keys.map((key, i): SealedShare => {
    const element = elementOfKey(key);
    assert(element !== undefined, "a holder's key is sound");
    const blind = secrets[needs + i] ?? 0n;
    const masked = secretSum([
      [constant.base, secret],
      [groupGenerator, rest(secrets, holders, i + 1)],
      [element, blind],
    ]);
    return {
      mask: writeElement(secretSum([[groupGenerator, blind]])),
      masked: writeElement(constant.known.reduce((sum, one) => sum.add(one), masked)),
    };
  });
  const equations = equationsOf(shares, holders, constant);
  assert(equations !== undefined, "own shares can be read");
  return {
    shares,
    proof: prove(statement(about, shares, holders), { equations, secrets }, random),
  };
}

const ofSecret: Constant = { base: groupGenerator, known: [], also: [] };

/** A new secret that can be shared. */
export interface NewSecret {
  /** 32 bytes that nobody else knows. */
  readonly key: Uint8Array;
  /** Shares it. `about` says what for: the shares are valid for nothing else. */
  readonly deal: (holders: Holders, about: Uint8Array) => Dealt;
}

/** Makes a secret. `random` returns that many random bytes. */
export function newSecret(random: Random): NewSecret {
  const secret = scalars.from(random(64));
  return {
    key: keyOf(secretSum([[groupGenerator, secret]])),
    deal: (holders, about) => dealWith(secret, ofSecret, { holders, about, random }),
  };
}

function keyOf(secret: Element): Uint8Array {
  return sha512Half(writeElement(secret));
}

/** Whether all holders got a share of one secret. */
export function isDealt({ shares, proof }: Dealt, holders: Holders, about: Uint8Array): boolean {
  if (shares.length !== holders.keys.length) return false;
  const equations = equationsOf(shares, holders, ofSecret);
  const secrets = secretsOf(holders);
  return (
    equations !== undefined &&
    isProven(statement(about, shares, holders), { equations, secrets }, proof)
  );
}

/** What a share is: `masked` less the holder's secret number times `mask`. */
function ofShare(share: SealedShare, key: PublicKey): Constant | undefined {
  const [mask, masked] = [readElement(share.mask), readElement(share.masked)];
  const element = elementOfKey(key);
  if (mask === undefined || masked === undefined || element === undefined) return undefined;
  const also = [{ sum: element, terms: [[groupGenerator, first]] }] as const;
  return { base: mask.negate(), known: [masked], also };
}

/** A key with which shares were sealed. */
export interface HolderKey {
  readonly publicKey: PublicKey;
  readonly seed: Uint8Array;
}

/** Deals a share to other holders: so many old ones give these new shares of the same secret, see {@link joinDealt}. */
export function dealShare(
  held: Held,
  { publicKey, seed }: HolderKey,
  { holders, random }: { readonly holders: Holders; readonly random: Random },
): Dealt {
  const constant = ofShare(held.share, publicKey);
  assert(constant !== undefined, "a holder's share was checked");
  const about = ofHolder(held, publicKey);
  return dealWith(scalarOfSeed(seed), constant, { holders, about, random });
}

/** Whether the holder with this key dealt its share. */
export function isShareDealt(
  { shares, proof }: Dealt,
  held: Held & { readonly by: PublicKey },
  holders: Holders,
): boolean {
  const constant = ofShare(held.share, held.by);
  const about = ofHolder(held, held.by);
  if (constant === undefined || shares.length !== holders.keys.length) return false;
  const equations = equationsOf(shares, holders, constant);
  const secrets = secretsOf(holders);
  return (
    equations !== undefined &&
    isProven(statement(about, shares, holders), { equations, secrets }, proof)
  );
}

/** A share that its holder opened, with the proof. */
export interface Shown {
  readonly value: Uint8Array;
  readonly proof: Uint8Array;
}

/** Length of the proof of {@link Shown}, in bytes. */
export const shownProofBytes: number = proofBytes(1);

function equationsOfShown({
  share,
  value,
  by,
}: {
  readonly share: SealedShare;
  value: Uint8Array;
  by: PublicKey;
}): readonly Equation[] | undefined {
  const constant = ofShare(share, by);
  const element = readElement(value);
  if (constant === undefined || element === undefined) return undefined;
  const { base, known, also } = constant;
  const sum = known.reduce((left, one) => left.subtract(one), element);
  return [...also, { sum, terms: [[base, first]] }];
}

function shownBytes(held: Held, key: PublicKey, value: Uint8Array): Uint8Array {
  return concatBytes([ofHolder(held, key), value]);
}

/** Opens a share for everybody. */
export function showShare(held: Held, { publicKey, seed }: HolderKey, random: Random): Shown {
  const { share } = held;
  const constant = ofShare(share, publicKey);
  assert(constant !== undefined, "a holder's share was checked");
  const secret = scalarOfSeed(seed);
  const masked = secretSum([[constant.base, secret]]);
  const value = writeElement(constant.known.reduce((sum, one) => sum.add(one), masked));
  const equations = equationsOfShown({ share, value, by: publicKey });
  assert(equations !== undefined, "an own share can be read");
  const proof = prove(shownBytes(held, publicKey, value), { equations, secrets: [secret] }, random);
  return { value, proof };
}

/** Whether this is the share of the holder with this key. */
export function isShown({ value, proof }: Shown, held: Held & { readonly by: PublicKey }): boolean {
  const { share, by } = held;
  const equations = equationsOfShown({ share, value, by });
  if (equations === undefined) return false;
  return isProven(shownBytes(held, by, value), { equations, secrets: 1 }, proof);
}

/** How much the value at each place counts for the value at 0 of the polynomial through all of them (Lagrange). */
export function weights(places: readonly number[]): readonly bigint[] {
  return places.map((place) =>
    places
      .filter((other) => other !== place)
      .reduce((weight, other) => {
        const over = scalars.subtract(BigInt(other), BigInt(place));
        return scalars.divide(scalars.multiply(weight, BigInt(other)), over);
      }, 1n),
  );
}

/** Sums up elements by the places of their holders, so that the value at 0 results. */
function atZero(values: ReadonlyMap<number, Uint8Array>): Element {
  const counts = weights([...values.keys()]);
  return publicSum(
    [...values.values()].map((bytes, i) => {
      const element = readElement(bytes);
      assert(element !== undefined, "only checked shares are summed up");
      return [element, counts[i] ?? 0n] as const;
    }),
  );
}

/** Returns the key of a secret from as many checked shares as it needs, by the numbers of their holders, from 1 on. */
export function keyFrom(shown: ReadonlyMap<number, Uint8Array>): Uint8Array {
  return keyOf(atZero(shown));
}

/** Returns the new shares, from what as many old holders as were needed dealt, by their numbers, from 1 on. */
export function joinDealt(
  dealt: ReadonlyMap<number, readonly SealedShare[]>,
): readonly SealedShare[] {
  const [any = []] = dealt.values();
  const joined = (i: number, part: keyof SealedShare): Uint8Array =>
    writeElement(
      atZero(
        new Map([...dealt].map(([by, shares]) => [by, shares[i]?.[part] ?? new Uint8Array(0)])),
      ),
    );
  return any.map((_, i) => ({ mask: joined(i, "mask"), masked: joined(i, "masked") }));
}
