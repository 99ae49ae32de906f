import { BoundedMap, type Digest, defined, fromHex } from "../../base/index.ts";
import { encode, type Value } from "../../codec/index.ts";
import { type EncodedElement, readElement, sentBytes, taggedDigest } from "../../crypto/index.ts";
import { FrostSigning, isCommitment, verificationShare } from "../../secret/index.ts";

/**
 * One FROST signing attempt: its signers and messages. It fixes the nonces, so a signer must use them in no other
 * attempt.
 */
export interface SigningAttempt {
  readonly publicKey: Uint8Array;
  readonly messages: readonly Uint8Array[];
  /** Nonce commitments by participant index, one for each message. */
  readonly signers: ReadonlyMap<number, readonly Uint8Array[]>;
  /** The VSS commitments of the key, from which each signer's verification share follows. */
  readonly coefficients: readonly EncodedElement[];
}

/** An attempt, restricted to one of its messages. */
export interface MessageAttempt extends Pick<SigningAttempt, "publicKey" | "coefficients"> {
  readonly message: Uint8Array;
  readonly signers: ReadonlyMap<number, Uint8Array>;
}

/** Restricts an attempt to its message `i`. */
export function messageAttempt(
  { messages, signers, ...key }: SigningAttempt,
  i: number,
): MessageAttempt {
  const message = defined(messages[i], "a message of the attempt");
  const commitments = [...signers].map(
    ([index, signerCommitments]) =>
      [index, defined(signerCommitments[i], "a commitment for each message")] as const,
  );
  return { ...key, message, signers: new Map(commitments) };
}

export function messageAttemptValue({
  publicKey,
  coefficients,
  ...attempt
}: MessageAttempt): Value {
  const sorted = [...attempt.signers].sort(([a], [b]) => a - b);
  return [
    publicKey,
    coefficients.map(sentBytes),
    attempt.message,
    sorted.map(([index, commitment]) => [index, commitment]),
  ];
}

/** The digest of an attempt for one message. */
export const messageAttemptId = (attempt: MessageAttempt): Digest =>
  taggedDigest("signing", encode(messageAttemptValue(attempt)));

/** An attempt's id is the digest of its per-message digests, so evidence needs to include only one of the messages. */
export const combineAttemptIds = (messageIds: readonly Digest[]): Digest =>
  taggedDigest("signing", encode(messageIds.map(fromHex)));

export const attemptId = (attempt: SigningAttempt): Digest =>
  combineAttemptIds(attempt.messages.map((_, i) => messageAttemptId(messageAttempt(attempt, i))));

/** Caches the signing state of recent attempts: a signer needs it to compute its signature shares, and again to aggregate. */
const recent = new BoundedMap<Digest, readonly FrostSigning[]>(64, "oldest");

/** Returns the FROST signing state for each message of an attempt. */
export function frostSignings(attempt: SigningAttempt): readonly FrostSigning[] {
  const id = attemptId(attempt);
  const signings = recent.get(id) ?? newSignings(attempt);
  recent.set(id, signings);
  return signings;
}

const newSignings = (attempt: SigningAttempt): readonly FrostSigning[] =>
  attempt.messages.map((_, i) => newSigning(messageAttempt(attempt, i)));

const newSigning = ({ publicKey, message, signers }: MessageAttempt): FrostSigning =>
  new FrostSigning(publicKey, message, signers);

/** Whether all points in an untrusted attempt are valid, so that computing with it cannot throw. */
export function isMessageAttemptSound({ signers, coefficients }: MessageAttempt): boolean {
  const isElement = (encoded: EncodedElement): boolean => readElement(encoded) !== undefined;
  const isComplete = signers.size > 0 && coefficients.length > 0 && !signers.has(0);
  return isComplete && coefficients.every(isElement) && [...signers.values()].every(isCommitment);
}

/** Verifies one signer's signature share for one message. */
export function isSignatureShareValid(
  attempt: MessageAttempt,
  index: number,
  signatureShare: Uint8Array,
): boolean {
  return newSigning(attempt).verifyShare(
    index,
    signatureShare,
    verificationShare(attempt.coefficients, index),
  );
}
