import { BoundedMap, type Digest, defined, fromHex } from "../../base/index.ts";
import { encode, type Value } from "../../codec/index.ts";
import { readElement, taggedDigest } from "../../crypto/index.ts";
import { isCommitment, Signature, shareAt } from "../../secret/index.ts";

/** Who signs together, and what. It fixes the nonces, so each writer must use its own for no other. */
export interface Attempt {
  readonly publicKey: Uint8Array;
  readonly messages: readonly Uint8Array[];
  /** By the places of the signers, one for each message. */
  readonly signers: ReadonlyMap<number, readonly Uint8Array[]>;
  /** The coefficients of the key's polynomial: they say what each share is. */
  readonly coefficients: readonly Uint8Array[];
}

/** What concerns one message of an attempt. */
export interface AttemptPart extends Pick<Attempt, "publicKey" | "coefficients"> {
  readonly message: Uint8Array;
  readonly signers: ReadonlyMap<number, Uint8Array>;
}

/** The part of an attempt for one of its messages. */
export function partOf({ messages, signers, ...of }: Attempt, i: number): AttemptPart {
  const message = defined(messages[i], "a message of the attempt");
  const commitments = [...signers].map(
    ([place, all]) => [place, defined(all[i], "a commitment for each message")] as const,
  );
  return { ...of, message, signers: new Map(commitments) };
}

export function attemptPartValue({ publicKey, coefficients, ...of }: AttemptPart): Value {
  const sorted = [...of.signers].sort(([a], [b]) => a - b);
  return [publicKey, coefficients, of.message, sorted.map(([place, one]) => [place, one])];
}

/** Names the part of an attempt for one message. */
export const attemptPartId = (part: AttemptPart): Digest =>
  taggedDigest("signing", encode(attemptPartValue(part)));

/** Names an attempt by its parts, so that evidence needs to show only one of them. */
export const attemptIdOf = (parts: readonly Digest[]): Digest =>
  taggedDigest("signing", encode(parts.map(fromHex)));

export const attemptId = (attempt: Attempt): Digest =>
  attemptIdOf(attempt.messages.map((_, i) => attemptPartId(partOf(attempt, i))));

/** Caches the signing state of recent attempts: a signer needs it to compute its signature shares, and again to aggregate. */
const recent = new BoundedMap<Digest, readonly Signature[]>(64, "oldest");

/** The signatures that an attempt makes, one for each message. */
export function signaturesIn(attempt: Attempt): readonly Signature[] {
  const id = attemptId(attempt);
  const known = recent.get(id) ?? newSignatures(attempt);
  recent.set(id, known);
  return known;
}

const newSignatures = (attempt: Attempt): readonly Signature[] =>
  attempt.messages.map((_, i) => signatureIn(partOf(attempt, i)));

const signatureIn = ({ publicKey, message, signers }: AttemptPart): Signature =>
  new Signature(publicKey, message, signers);

/** Whether an attempt of any origin can be computed with. */
export function isAttemptPartSound({ signers, coefficients }: AttemptPart): boolean {
  const isElement = (one: Uint8Array): boolean => readElement(one) !== undefined;
  const isThere = signers.size > 0 && coefficients.length > 0 && !signers.has(0);
  return isThere && coefficients.every(isElement) && [...signers.values()].every(isCommitment);
}

/** Whether a signer's part of one signature is right. */
export function isRightPart(of: AttemptPart, place: number, part: Uint8Array): boolean {
  return signatureIn(of).isPart(place, part, shareAt(of.coefficients, place));
}
