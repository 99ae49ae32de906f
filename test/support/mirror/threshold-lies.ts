import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { defined, type PublicKey } from "../../../src/core/base/index.ts";
import { epochOf, type Network } from "../../../src/core/committee/index.ts";
import { type Signer, scalars, sentBytes, writeMultiple } from "../../../src/core/crypto/index.ts";
import {
  readThresholdMessage,
  type SignedThresholdMessage,
  type ThresholdMessageBody,
} from "../../../src/core/mirror/index.ts";
import {
  dealingContext,
  dealTo,
  isKind,
  type KeyMessage,
  proofsIn,
  signThresholdMessage,
  type ThresholdMessage,
  thresholdMessageId,
} from "../../../src/core/mirror/threshold/messages.ts";
import { encryptShares } from "../../../src/core/secret/feldman-vss.ts";
import { type HolderKey, isLabelled, randomScalar } from "../../../src/core/secret/index.ts";
import { provePossession } from "../../../src/core/secret/pedpop.ts";
import { encoded, forgedBlame, garbled } from "./forged-proofs.ts";

/** The keys of a liar. */
interface Writer {
  readonly node: { readonly signer: Signer };
  readonly keys: ReadonlyMap<PublicKey, HolderKey & { readonly signer: Signer }>;
}

/** What a liar sees of its network. */
interface ThresholdWorld {
  readonly network: Network;
  readonly history: readonly SignedThresholdMessage[];
  sharesOf(writer: Writer, name: string): readonly bigint[];
}

type Dealing = Extract<ThresholdMessageBody, { kind: "deals" }>;

/** What a liar can use: its own message, and everything that was ordered. */
export interface LiarView {
  readonly word: ThresholdMessage;
  readonly history: readonly SignedThresholdMessage[];
  /** The key with which it decrypts the shares that it is to confirm. */
  readonly blockKey: HolderKey | undefined;
  /** A sound dealing of another secret. */
  readonly dealt: (secret: bigint) => Dealing;
}
export type Twist = (
  says: ThresholdMessageBody,
  view: LiarView,
) => ThresholdMessageBody | undefined;

/** A dealing that passes every public check, although the share of each victim is wrong. */
export function withWrongShares(
  word: ThresholdMessage,
  victims: readonly number[],
  random: (count: number) => Uint8Array = randomBytes,
): Dealing {
  const { body } = word;
  assert.ok(body.kind === "deals");
  const isVictim = (i: number): boolean => victims.includes(i + 1);
  const spoiled = body.shares.map((one, i) =>
    isVictim(i) ? { ...one, ciphertext: random(32) } : one,
  );
  if (body.encryption === undefined) return { ...body, shares: spoiled };
  // The proofs of possession cover all ciphertexts, so the liar deals again, and keeps its ephemeral keys.
  const { recipients } = body.encryption;
  const context = dealingContext(word, body.to);
  const ephemerals = recipients.map(() => randomScalar(random));
  const holders = { keys: recipients, threshold: body.coefficients.length };
  const options = { holders, context, random, labelsProofs: isLabelled(body.proof) };
  const right = encryptShares(secretOf(body), ephemerals, options);
  const shares = right.shares.map((one, i) =>
    isVictim(i) ? { ...one, ciphertext: random(32) } : one,
  );
  return { ...body, ...provePossession({ ...right, shares }, ephemerals, options) };
}

/** The secrets that liars know, by their commitments. */
const secrets = new Map<string, bigint>();

/** Tells the liars a share that one of them has. */
export function learnSecret(secret: bigint): void {
  secrets.set(Buffer.from(sentBytes(writeMultiple(secret))).toString("hex"), secret);
}

/** The secret of a liar's own dealing. For a new key any other one will do. */
function secretOf({ coefficients: [constant] }: Dealing): bigint {
  return (
    secrets.get(Buffer.from(constant ? sentBytes(constant) : []).toString("hex")) ??
    scalars.from(randomBytes(64))
  );
}

/** The newest dealing of another writer, of any key and epoch. */
function foreignDealing({ word, history }: LiarView): KeyMessage<"deals"> | undefined {
  return history.findLast(
    (one): one is KeyMessage<"deals"> => isKind(one, "deals") && one.index !== word.index,
  );
}

const ifDealing =
  (twist: (says: Dealing, view: LiarView) => ThresholdMessageBody): Twist =>
  (says, view) =>
    says.kind === "deals" ? twist(says, view) : says;

/** Ways to lie about a threshold key, one for each step. The liar signs what it sends. */
export const jointLies = {
  "says nothing": () => undefined,
  "deals a wrong share": ifDealing((_, { word }) => withWrongShares(word, [1])),
  "deals what it does not know": ifDealing((says) => ({
    ...says,
    proof: garbled(says.proof),
  })),
  "deals one coefficient more": ifDealing((says) => ({
    ...says,
    coefficients: [...says.coefficients, ...says.coefficients.slice(0, 1)],
  })),
  "deals another share than its own": ifDealing((_, { dealt }) => dealt(randomScalar(randomBytes))),
  "replays the ephemeral keys of another dealing": ifDealing((says, view) => {
    const other = foreignDealing(view)?.body ?? says;
    const shares = says.shares.map((own, i) => ({
      ...own,
      ephemeralKey: (other.shares[i] ?? own).ephemeralKey,
    }));
    return {
      ...says,
      shares,
      ...(other.encryption &&
        says.encryption && { encryption: { ...says.encryption, proofs: other.encryption.proofs } }),
    };
  }),
  "replays another dealing": ifDealing((says, view) => ({
    ...(foreignDealing(view)?.body ?? says),
    to: says.to,
  })),
  "complains of the honest": (says, view) => {
    const accused = foreignDealing(view);
    if (accused === undefined || (says.kind !== "agrees" && says.kind !== "confirms")) return says;
    const accusation = {
      dealer: accused.index,
      dealing: thresholdMessageId(accused),
      value: encoded(randomBytes(32)),
      proof: garbled(accused.body.proof),
    };
    return says.kind === "agrees"
      ? { kind: "complains", ...accusation }
      : { kind: "blames", ...accusation };
  },
  "asks with commitments that are no points": (says) =>
    says.kind === "asks"
      ? { ...says, commitments: says.commitments.map(() => new Uint8Array(64).fill(2)) }
      : says,
  "gives a wrong part, and commitments that are no points": (says) =>
    says.kind === "signs"
      ? {
          ...says,
          signatureShares: says.signatureShares.map(() => new Uint8Array(32).fill(1)),
          next: says.next.map(() => new Uint8Array(64)),
        }
      : says,
  "asks, and never signs": (says) => (says.kind === "signs" ? undefined : says),
  "gives a wrong part": (says) =>
    says.kind === "signs"
      ? { ...says, signatureShares: says.signatureShares.map(() => randomBytes(32)) }
      : says,
  "gives zero": (says) =>
    says.kind === "signs"
      ? { ...says, signatureShares: says.signatureShares.map(() => new Uint8Array(32)) }
      : says,
  "commits to nothing": (says) =>
    says.kind === "asks"
      ? { ...says, commitments: says.commitments.map(() => Buffer.alloc(64, 1)) }
      : says,
} as const satisfies Record<string, Twist>;

/** Blames an honest dealing with a valid proof, and another encoding of the secret. Protocol versions up to 4 believe it. */
export const framesTheHonest: Twist = (says, view) => {
  const { word, blockKey: key } = view;
  const accused = foreignDealing(view);
  const isOwn = accused?.key === word.key && accused.body.shares.length >= word.index;
  if (says.kind !== "confirms" || !isOwn || key === undefined) return says;
  return forgedBlame(accused, { index: word.index, key, by: 1 + (accused.index % 7) });
};

/** Has a writer send what a lie makes of its messages. */
export function lying(twist: Twist, world: ThresholdWorld) {
  return (wire: Uint8Array, _: string, writer: Writer): Uint8Array | undefined => {
    const read = readThresholdMessage(wire);
    assert.ok(read.ok);
    const { signature: __, ...word } = read.value;
    for (const share of world.sharesOf(writer, word.key)) learnSecret(share);
    const recipients = word.body.kind === "deals" ? word.body.encryption?.recipients : undefined;
    const dealt = (secret: bigint): Dealing =>
      dealTo(secret, word, {
        to: world.network.configuration,
        recipients,
        random: randomBytes,
        labelsProofs: proofsIn(word).some(isLabelled),
      });
    const blockKey = writer.keys.get(world.network.writers[word.index - 1]?.blockKey as PublicKey);
    const body = twist(word.body, { word, history: world.history, dealt, blockKey });
    if (body === undefined) return undefined;
    return body === word.body ? wire : signedBy(writer, { ...word, body }, world);
  };
}

/** Signs any message with a writer's block key of the epoch that the message names. */
export function signedBy(
  writer: Writer,
  word: ThresholdMessage,
  { network }: ThresholdWorld,
): Uint8Array {
  const { members } = (epochOf(network, word.epoch) ?? network).configuration;
  const key = writer.keys.get(defined(members[word.index - 1], "member").blockKey);
  return signThresholdMessage(word, (key ?? writer.node).signer, network.group);
}
