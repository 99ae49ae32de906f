import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { defined, type PublicKey } from "../../../src/core/base/index.ts";
import { epochOf, type Network } from "../../../src/core/committee/index.ts";
import { type Signer, scalars, writeMultiple } from "../../../src/core/crypto/index.ts";
import {
  type JointSaying,
  readJointWord,
  type SignedJointWord,
} from "../../../src/core/mirror/index.ts";
import {
  aboutDealing,
  dealTo,
  isKind,
  type JointWord,
  jointWordId,
  type KeyMessage,
  signJointWord,
} from "../../../src/core/mirror/threshold/messages.ts";
import { encryptShares } from "../../../src/core/secret/feldman-vss.ts";
import { numberProofBytes, randomNumber } from "../../../src/core/secret/index.ts";
import { provePossession } from "../../../src/core/secret/pedpop.ts";

/** The keys of a liar. */
interface Writer {
  readonly node: { readonly signer: Signer };
  readonly keys: ReadonlyMap<PublicKey, { readonly signer: Signer }>;
}

/** What a liar sees of its network. */
interface JointWorld {
  readonly network: Network;
  readonly history: readonly SignedJointWord[];
  sharesOf(writer: Writer, name: string): readonly bigint[];
}

type Dealing = Extract<JointSaying, { kind: "deals" }>;

/** What a liar can use: its own message, and everything that was ordered. */
export interface LiarView {
  readonly word: JointWord;
  readonly history: readonly SignedJointWord[];
  /** A sound dealing of another secret. */
  readonly dealt: (secret: bigint) => Dealing;
}
export type Twist = (says: JointSaying, view: LiarView) => JointSaying | undefined;

/** A dealing that passes every public check, although the share of each victim is wrong. */
export function withWrongShares(word: JointWord, victims: readonly number[]): Dealing {
  const { says } = word;
  assert.ok(says.kind === "deals");
  const isVictim = (i: number): boolean => victims.includes(i + 1);
  const garbled = says.shares.map((one, i) =>
    isVictim(i) ? { ...one, masked: randomBytes(32) } : one,
  );
  if (says.encryption === undefined) return { ...says, shares: garbled };
  // The proofs of possession cover all ciphertexts, so the liar deals again, and keeps its ephemeral keys.
  const { recipients } = says.encryption;
  const about = aboutDealing(word, says.to);
  const ephemerals = recipients.map(() => randomNumber(randomBytes));
  const holders = { keys: recipients, needs: says.coefficients.length };
  const options = { holders, about, random: randomBytes };
  const right = encryptShares(secretOf(says), ephemerals, options);
  const shares = right.shares.map((one, i) =>
    isVictim(i) ? { ...one, masked: randomBytes(32) } : one,
  );
  return { ...says, ...provePossession({ ...right, shares }, ephemerals, options) };
}

/** The secrets that liars know, by their commitments. */
const secrets = new Map<string, bigint>();

/** Tells the liars a share that one of them has. */
export function learnSecret(secret: bigint): void {
  secrets.set(Buffer.from(writeMultiple(secret)).toString("hex"), secret);
}

/** The secret of a liar's own dealing. For a new key any other one will do. */
function secretOf({ coefficients: [constant] }: Dealing): bigint {
  return secrets.get(Buffer.from(constant ?? []).toString("hex")) ?? scalars.from(randomBytes(64));
}

/** The newest dealing of another writer, of any key and epoch. */
function foreignDealing({ word, history }: LiarView): KeyMessage<"deals"> | undefined {
  return history.findLast(
    (one): one is KeyMessage<"deals"> => isKind(one, "deals") && one.place !== word.place,
  );
}

const ifDealing =
  (twist: (says: Dealing, view: LiarView) => JointSaying): Twist =>
  (says, view) =>
    says.kind === "deals" ? twist(says, view) : says;

/** Ways to lie about a threshold key, one for each step. The liar signs what it sends. */
export const jointLies = {
  "says nothing": () => undefined,
  "deals a wrong share": ifDealing((_, { word }) => withWrongShares(word, [1])),
  "deals what it does not know": ifDealing((says) => ({
    ...says,
    proof: randomBytes(says.proof.length),
  })),
  "deals one coefficient more": ifDealing((says) => ({
    ...says,
    coefficients: [...says.coefficients, ...says.coefficients.slice(0, 1)],
  })),
  "deals another share than its own": ifDealing((_, { dealt }) => dealt(randomNumber(randomBytes))),
  "replays the ephemeral keys of another dealing": ifDealing((says, view) => {
    const other = foreignDealing(view)?.says ?? says;
    const shares = says.shares.map((own, i) => ({ ...own, mask: (other.shares[i] ?? own).mask }));
    return {
      ...says,
      shares,
      ...(other.encryption &&
        says.encryption && { encryption: { ...says.encryption, proofs: other.encryption.proofs } }),
    };
  }),
  "replays another dealing": ifDealing((says, view) => ({
    ...(foreignDealing(view)?.says ?? says),
    to: says.to,
  })),
  "complains of the honest": (says, view) => {
    const accused = foreignDealing(view);
    if (accused === undefined || (says.kind !== "agrees" && says.kind !== "confirms")) return says;
    return {
      kind: says.kind === "agrees" ? "complains" : "blames",
      dealer: accused.place,
      dealing: jointWordId(accused),
      value: randomBytes(32),
      proof: new Uint8Array(numberProofBytes),
    };
  },
  "asks, and never signs": (says) => (says.kind === "signs" ? undefined : says),
  "gives a wrong part": (says) =>
    says.kind === "signs" ? { ...says, parts: says.parts.map(() => randomBytes(32)) } : says,
  "gives zero": (says) =>
    says.kind === "signs" ? { ...says, parts: says.parts.map(() => new Uint8Array(32)) } : says,
  "commits to nothing": (says) =>
    says.kind === "asks"
      ? { ...says, commitments: says.commitments.map(() => Buffer.alloc(64, 1)) }
      : says,
} as const satisfies Record<string, Twist>;

/** Has a writer send what a lie makes of its messages. */
export function lying(twist: Twist, world: JointWorld) {
  return (wire: Uint8Array, _: string, writer: Writer): Uint8Array | undefined => {
    const read = readJointWord(wire);
    assert.ok(read.ok);
    const { signature: __, ...word } = read.value;
    for (const share of world.sharesOf(writer, word.key)) learnSecret(share);
    const recipients = word.says.kind === "deals" ? word.says.encryption?.recipients : undefined;
    const dealt = (secret: bigint): Dealing =>
      dealTo(secret, word, { to: world.network.configuration, recipients, random: randomBytes });
    const says = twist(word.says, { word, history: world.history, dealt });
    if (says === undefined) return undefined;
    return says === word.says ? wire : signedBy(writer, { ...word, says }, world);
  };
}

/** Signs any message with a writer's block key of the epoch that the message names. */
export function signedBy(writer: Writer, word: JointWord, { network }: JointWorld): Uint8Array {
  const { members } = (epochOf(network, word.epoch) ?? network).configuration;
  const key = writer.keys.get(defined(members[word.place - 1], "member").blockKey);
  return signJointWord(word, (key ?? writer.node).signer, network.group);
}
