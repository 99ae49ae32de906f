import { assert, bigEndian, concatBytes, fromHex, type PublicKey, utf8 } from "../base/index.ts";
import { elementOfKey, readElement, sentBytes, sha512 } from "../crypto/index.ts";
import {
  type DealingOptions,
  encryptShares,
  isVssDealingValid,
  type Recipient,
  randomScalar,
  revealSharedSecret,
  schnorrStatement,
  type VssDealing,
} from "./feldman-vss.ts";
import { type Prover, prove, verifyProof } from "./linear-proof.ts";
import type { Decryption } from "./pvss.ts";
import { deriveShareKey } from "./share-key.ts";

/**
 * Dealings and blame of the PedPoP distributed key generation (DKG), as Serai specifies it
 * (`docs/spec/threshold-keys.md`). Each share has its own ephemeral key, with a proof of possession. A dealer that
 * knows the ephemeral key already knows the ECDH secret, so a blame message tells it nothing new.
 */

/** Binds the proofs of possession to a dealing: to its context, recipients, commitments and ciphertexts. */
function dealingDigest(
  { coefficients, shares }: VssDealing,
  recipients: readonly PublicKey[],
  context: Uint8Array,
): Uint8Array {
  const lengths = [context, coefficients, shares].map(({ length }) => bigEndian(length, 4));
  const ciphertexts = shares.flatMap(({ ephemeralKey, ciphertext }) => [
    sentBytes(ephemeralKey),
    ciphertext,
  ]);
  const label = utf8("smalti/dkg-possession/v1\n");
  return sha512(
    label,
    ...lengths,
    context,
    ...coefficients.map(sentBytes),
    ...ciphertexts,
    ...recipients.map(fromHex),
  );
}

const possessionContext = (digest: Uint8Array, index: number): Uint8Array =>
  concatBytes([digest, bigEndian(index, 2)]);

/** Shares a secret among the DKG keys in `holders`. */
export function dealPedPop(secret: bigint, options: DealingOptions): VssDealing {
  const ephemerals = options.holders.keys.map(() => randomScalar(options.random));
  return provePossession(encryptShares(secret, ephemerals, options), ephemerals, options);
}

/** Adds to a dealing the proofs that its dealer knows the ephemeral secret keys. */
export function provePossession(
  dealing: VssDealing,
  ephemerals: readonly bigint[],
  { holders, context, random, labelsProofs }: DealingOptions,
): VssDealing {
  const digest = dealingDigest(dealing, holders.keys, context);
  const proofs = dealing.shares.map(({ ephemeralKey }, i) => {
    const equations = schnorrStatement([ephemeralKey]);
    assert(equations !== undefined, "our ephemeral key is a point");
    const secrets = ephemerals.slice(i, i + 1);
    const statement = { kind: "vss-possession", equations, secrets, labelsProofs } as const;
    return prove(possessionContext(digest, i + 1), statement, random);
  });
  return { ...dealing, encryption: { recipients: holders.keys, proofs } };
}

function hasValidPossessionProof(
  { shares, encryption }: VssDealing,
  digest: Uint8Array,
  index: number,
): boolean {
  const ephemeralKey = shares[index - 1]?.ephemeralKey;
  const proof = encryption?.proofs[index - 1];
  if (
    ephemeralKey === undefined ||
    proof === undefined ||
    readElement(ephemeralKey)?.is0() !== false
  )
    return false;
  const equations = schnorrStatement([ephemeralKey]);
  if (equations === undefined) return false;
  const statement = { kind: "vss-possession", equations, secrets: 1 } as const;
  return verifyProof(possessionContext(digest, index), statement, proof);
}

/** Checks everything that is public in a dealing to `count` holders, `threshold` of which can sign. */
export function isPedPopDealing(
  dealing: VssDealing,
  { count, threshold }: { readonly count: number; readonly threshold: number },
  context: Uint8Array,
): boolean {
  const { recipients = [], proofs = [] } = dealing.encryption ?? {};
  if (recipients.length !== count || proofs.length !== count) return false;
  if (recipients.some((key) => elementOfKey(key) === undefined)) return false;
  if (!isVssDealingValid(dealing, { keys: recipients, threshold }, context)) return false;
  const digest = dealingDigest(dealing, recipients, context);
  return recipients.every((_, i) => hasValidPossessionProof(dealing, digest, i + 1));
}

/**
 * Proves publicly which share a holder received. `key` is its block key. Returns `undefined` if that could reveal more
 * than this one share: the dealing is of protocol version 1, is for another key, or lacks the proof of possession.
 */
export function blame(
  dealing: VssDealing,
  recipient: Recipient & Pick<Prover, "labelsProofs">,
  random: Prover["random"],
): Decryption | undefined {
  const { index, context } = recipient;
  const key = deriveShareKey(recipient.key, "dkg");
  const recipients = dealing.encryption?.recipients;
  if (recipients?.[index - 1] !== key.publicKey) return undefined;
  if (!hasValidPossessionProof(dealing, dealingDigest(dealing, recipients, context), index))
    return undefined;
  return revealSharedSecret(dealing, { ...recipient, key }, random);
}
