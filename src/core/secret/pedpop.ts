import { assert, bigEndian, concatBytes, fromHex, type PublicKey, utf8 } from "../base/index.ts";
import { elementOfKey, readElement, sha512 } from "../crypto/index.ts";
import {
  type DealingOptions,
  type DealtNumber,
  encryptShares,
  isNumberDealt,
  knowledge,
  type Recipient,
  randomNumber,
  revealSharedSecret,
} from "./feldman-vss.ts";
import { isProven, prove } from "./linear-proof.ts";
import type { Shown } from "./pvss.ts";
import { deriveShareKey } from "./share-key.ts";

/**
 * Dealings and blame of the PedPoP DKG, as Serai specifies it (`docs/spec/threshold-keys.md`). Each share has its own
 * ephemeral key, with a proof of possession. A dealer that knows the ephemeral key knows the ECDH secret already, so a
 * blame message tells it nothing new.
 */

/** Names a dealing in the proofs of possession: its context, recipients, commitments and ciphertexts. */
function dealingDigest(
  { coefficients, shares }: DealtNumber,
  recipients: readonly PublicKey[],
  about: Uint8Array,
): Uint8Array {
  const lengths = [about, coefficients, shares].map(({ length }) => bigEndian(length, 4));
  const ciphertexts = shares.flatMap(({ mask, masked }) => [mask, masked]);
  const label = utf8("smalti/dkg-possession/v1\n");
  return sha512(
    label,
    ...lengths,
    about,
    ...coefficients,
    ...ciphertexts,
    ...recipients.map(fromHex),
  );
}

const possessionStatement = (dealing: Uint8Array, place: number): Uint8Array =>
  concatBytes([dealing, bigEndian(place, 2)]);

/** Shares a secret among the DKG keys in `holders`. */
export function dealPedPop(secret: bigint, options: DealingOptions): DealtNumber {
  const ephemerals = options.holders.keys.map(() => randomNumber(options.random));
  return provePossession(encryptShares(secret, ephemerals, options), ephemerals, options);
}

/** Adds to a dealing the proofs that its dealer knows the ephemeral secret keys. */
export function provePossession(
  dealt: DealtNumber,
  ephemerals: readonly bigint[],
  { holders, about, random }: DealingOptions,
): DealtNumber {
  const dealing = dealingDigest(dealt, holders.keys, about);
  const proofs = dealt.shares.map(({ mask }, i) => {
    const equations = knowledge([mask]);
    assert(equations !== undefined, "an own ephemeral key is a point");
    const secrets = ephemerals.slice(i, i + 1);
    return prove(possessionStatement(dealing, i + 1), { equations, secrets }, random);
  });
  return { ...dealt, encryption: { recipients: holders.keys, proofs } };
}

function isPossessed(
  { shares, encryption }: DealtNumber,
  dealing: Uint8Array,
  place: number,
): boolean {
  const mask = shares[place - 1]?.mask;
  const proof = encryption?.proofs[place - 1];
  if (mask === undefined || proof === undefined || readElement(mask)?.is0() !== false) return false;
  const equations = knowledge([mask]);
  const statement = possessionStatement(dealing, place);
  return equations !== undefined && isProven(statement, { equations, secrets: 1 }, proof);
}

/** Checks all that is public about a dealing to `count` holders, `needs` of which can sign. */
export function isPedPopDealing(
  dealt: DealtNumber,
  { count, needs }: { readonly count: number; readonly needs: number },
  about: Uint8Array,
): boolean {
  const { recipients = [], proofs = [] } = dealt.encryption ?? {};
  if (recipients.length !== count || proofs.length !== count) return false;
  if (recipients.some((key) => elementOfKey(key) === undefined)) return false;
  if (!isNumberDealt(dealt, { keys: recipients, needs }, about)) return false;
  const dealing = dealingDigest(dealt, recipients, about);
  return recipients.every((_, i) => isPossessed(dealt, dealing, i + 1));
}

/**
 * Proves to everybody what a holder received. `key` is its block key. Returns `undefined` if that could reveal more than
 * this one share: the dealing is of protocol version 1, is for another key, or lacks the proof of possession.
 */
export function blame(
  dealt: DealtNumber,
  { place, key: blockKey, about }: Recipient,
  random: DealingOptions["random"],
): Shown | undefined {
  const key = deriveShareKey(blockKey, "dkg");
  const recipients = dealt.encryption?.recipients;
  if (recipients?.[place - 1] !== key.publicKey) return undefined;
  if (!isPossessed(dealt, dealingDigest(dealt, recipients, about), place)) return undefined;
  return revealSharedSecret(dealt, { place, key, about }, random);
}
