import {
  assert,
  concatBytes,
  type Digest,
  fromHex,
  limits,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  require,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import {
  configurationDigest,
  type EpochConfiguration,
  type Member,
} from "../../committee/index.ts";
import { quorumOf } from "../../consensus/index.ts";
import {
  type Signer,
  scalarOfSeed,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../../crypto/index.ts";
import {
  commitmentBytes,
  type DealtNumber,
  dealNumber,
  dealPedPop,
  type Holders,
  isNumberDealt,
  isPedPopDealing,
  numberProofBytes,
  type Shown,
} from "../../secret/index.ts";
import { shareShape, shareValue } from "../embargo/embargo-terms.ts";
import { recipientsShape } from "./share-keys-codec.ts";

/** What a joint key signs. */
export type Wanted =
  /** What programs outside check: files, in some form. */
  | { readonly kind: "messages"; readonly messages: readonly Uint8Array[] }
  /** The writers publish an update themselves. `body` is its record. */
  | { readonly kind: "update"; readonly body: Uint8Array }
  /** A statement about the key itself, kept as long as the key. */
  | { readonly kind: "certificate"; readonly message: Uint8Array }
  /** A checkpoint of the log, of this size. */
  | { readonly kind: "checkpoint"; readonly size: number; readonly message: Uint8Array };

/** What a writer says about its share in a joint key. */
export interface JointWord {
  /** Name of the key. */
  readonly key: string;
  /** The change that made it: later, another key may have the same name. */
  readonly made: Digest;
  /** How often shares were dealt anew before. */
  readonly round: number;
  /** The writer: its epoch, and its place in that committee, from 1 on. 0: the owner of an imported key. */
  readonly epoch: number;
  readonly place: number;
  readonly says: JointSaying;
}

/** Makes a key, hands it over, or signs with it. */
export type JointSaying =
  /** Deals its part of a new key, or its share in one, to the writers with this configuration. */
  | ({ readonly kind: "deals"; readonly to: Digest } & DealtNumber)
  /** Its shares from these writers are right. Protocol version 1 only. */
  | { readonly kind: "agrees"; readonly dealers: readonly number[] }
  /** Protocol version 1 only. Released writers sent it; this one never does, because it can leak other shares. */
  | ({ readonly kind: "complains" } & Accusation)
  /** Its shares from the dealings with this {@link transcriptOf} are right. From protocol version 2 on. */
  | { readonly kind: "confirms"; readonly transcript: Digest }
  /** Its share from one dealing is wrong. From protocol version 2 on. */
  | ({ readonly kind: "blames" } & Accusation)
  /** Asks for signatures. Commits to the nonces that it will use, one for each message. */
  | {
      readonly kind: "asks";
      readonly wanted: Wanted;
      /** How often it has taken part in this before: nobody can say the same for it once more. */
      readonly turn: number;
      /** Order time, milliseconds. Nobody can say it for this writer long after. */
      readonly atMs: number;
      readonly commitments: readonly Uint8Array[];
    }
  /** Its parts of signatures. `next`: commitments, in case that another signer fails. */
  | {
      readonly kind: "signs";
      readonly signing: Digest;
      /** Digest of the {@link Attempt} that the parts belong to. */
      readonly attempt: Digest;
      readonly parts: readonly Uint8Array[];
      readonly next: readonly Uint8Array[];
    };

/** Names a dealing by its dealer's index and its digest, and reveals the ECDH secret of the accuser's share in it. */
export interface Accusation extends Shown {
  readonly dealer: number;
  readonly dealing: Digest;
}

/** A signed message of one kind. */
export type KeyMessage<Kind extends JointSaying["kind"]> = SignedJointWord & {
  readonly says: Extract<JointSaying, { kind: Kind }>;
};

/** Whether a message is of this kind. */
export function isKind<Kind extends JointSaying["kind"]>(
  message: SignedJointWord,
  kind: Kind,
): message is KeyMessage<Kind> {
  return message.says.kind === kind;
}

/** Whether a message exists only from protocol version 2 on. Released hosts cannot decode it. */
export function isDkgMessage({ says }: JointWord): boolean {
  if (says.kind === "deals") return says.encryption !== undefined;
  return says.kind === "confirms" || says.kind === "blames";
}

/** A word with the signature of the writer's block key; a dealing of protocol version 2 may have that of its node key. */
export interface SignedJointWord extends JointWord {
  readonly signature: Uint8Array;
}

/** Messages in one request for signatures. */
export const messagesMax = 64;

const messagesShape = list(bytes(limits.messageBytesMax / 4), messagesMax);

/** How a request stands in messages and in the store. */
export function wantedValue(wanted: Wanted): Value {
  switch (wanted.kind) {
    case "messages":
      return [0, wanted.messages];
    case "update":
      return [1, wanted.body];
    case "certificate":
      return [2, wanted.message];
    case "checkpoint":
      return [3, wanted.size, wanted.message];
  }
}

const kinds = ["messages", "update", "certificate", "checkpoint"] as const;

/** Reads {@link wantedValue}. */
export const wantedShape: Shape<Wanted> = (value, what) => {
  const [number, of, message = null] = fields(2, 1)(value, what);
  const kind = kinds[natural(kinds.length - 1)(number, `${what}.kind`)];
  require((kind === "checkpoint") === (message !== null), `${what} has the fields of its kind`);
  const long = bytes(limits.messageBytesMax / 4);
  if (kind === "messages") return { kind, messages: messagesShape(of, `${what}.messages`) };
  if (kind === "update") return { kind, body: long(of, `${what}.body`) };
  if (kind === "certificate") return { kind, message: long(of, `${what}.message`) };
  const size = natural()(of, `${what}.size`);
  return { kind: "checkpoint", size, message: long(message, `${what}.message`) };
};

/** The bytes that the key signs. */
export function messagesOf(wanted: Wanted): readonly Uint8Array[] {
  if (wanted.kind === "messages") return wanted.messages;
  if (wanted.kind === "update")
    return [signingBytes("update", taggedDigest("update", wanted.body))];
  return [wanted.message];
}

/** Names a request. Whoever wants the same of the same key takes part in the same one. */
export function signingId({ by }: { readonly by: Digest }, wanted: Wanted): Digest {
  return taggedDigest("signing", encode([fromHex(by), wantedValue(wanted)]));
}

/** Names a signed word, so that others can refer to it. */
export const jointWordId = (word: SignedJointWord): Digest =>
  taggedDigest("joint-key", encodeJointWord(word));

/** Names a set of dealings, so that a confirmation counts for exactly these. */
export function transcriptOf(dealings: ReadonlyMap<number, SignedJointWord>): Digest {
  return taggedDigest("dkg-transcript", encode([...dealings.values()].map(encodeJointWord)));
}

const dealtNumberValue = ({ coefficients, shares, proof, encryption }: DealtNumber): Value => [
  coefficients,
  shares.map(shareValue),
  proof,
  ...(encryption === undefined ? [] : [[encryption.recipients.map(fromHex), encryption.proofs]]),
];

const encryptionShape: Shape<NonNullable<DealtNumber["encryption"]>> = (value, what) => {
  const [recipients, proofs] = fields(2)(value, what);
  const proofsShape = list(exactBytes(numberProofBytes), limits.committeeWritersMax);
  return {
    recipients: recipientsShape(recipients, `${what}.recipients`),
    proofs: proofsShape(proofs, `${what}.proofs`),
  };
};

const dealtNumberShape: Shape<DealtNumber> = (value, what) => {
  const [coefficients, shares, proof, encryption] = fields(3, 1)(value, what);
  const most = limits.committeeWritersMax;
  return {
    coefficients: list(exactBytes(32), most)(coefficients, `${what}.coefficients`),
    shares: list(shareShape, most)(shares, `${what}.shares`),
    proof: exactBytes(numberProofBytes)(proof, `${what}.proof`),
    ...(encryption === undefined ? {} : { encryption: encryptionShape(encryption, what) }),
  };
};

/** Reads what {@link dealOwnedKey} returns. Faults: MALFORMED_*, NOT_CANONICAL. */
export const readDealtNumber = (encoded: Uint8Array): Result<DealtNumber> =>
  read(encoded, dealtNumberShape, "dealing");

function sayingValue(says: JointSaying): Value {
  switch (says.kind) {
    case "deals":
      return [0, fromHex(says.to), dealtNumberValue(says)];
    case "agrees":
      return [1, says.dealers];
    case "complains":
      return [2, says.dealer, fromHex(says.dealing), says.value, says.proof];
    case "asks":
      return [3, wantedValue(says.wanted), says.turn, says.atMs, says.commitments];
    case "signs":
      return [4, fromHex(says.signing), fromHex(says.attempt), says.parts, says.next];
    case "confirms":
      return [5, fromHex(says.transcript)];
    case "blames":
      return [6, says.dealer, fromHex(says.dealing), says.value, says.proof];
  }
}

const placeShape = natural(limits.committeeWritersMax);

export const commitmentsShape: Shape<readonly Uint8Array[]> = list(
  exactBytes(commitmentBytes),
  messagesMax,
);
const partsShape: Shape<readonly Uint8Array[]> = list(exactBytes(32), messagesMax);

const accusationShape: Shape<Accusation> = (value, what) => {
  const [, dealer, dealing, point, proof] = fields(5)(value, what);
  return {
    dealer: placeShape(dealer, `${what}.dealer`),
    dealing: digest(dealing, `${what}.dealing`),
    value: exactBytes(32)(point, `${what}.value`),
    proof: exactBytes(numberProofBytes)(proof, `${what}.proof`),
  };
};

const sayings: readonly Shape<JointSaying>[] = [
  (value, what) => {
    const [, to, dealt] = fields(3)(value, what);
    return { kind: "deals", to: digest(to, `${what}.to`), ...dealtNumberShape(dealt, what) };
  },
  (value, what) => {
    const [, dealers] = fields(2)(value, what);
    const most = limits.committeeWritersMax;
    return { kind: "agrees", dealers: list(placeShape, most)(dealers, `${what}.dealers`) };
  },
  (value, what) => ({ kind: "complains", ...accusationShape(value, what) }),
  (value, what) => {
    const [, wanted, turn, atMs, commitments] = fields(5)(value, what);
    return {
      kind: "asks",
      wanted: wantedShape(wanted, `${what}.wanted`),
      turn: natural()(turn, `${what}.turn`),
      atMs: natural()(atMs, `${what}.atMs`),
      commitments: commitmentsShape(commitments, `${what}.commitments`),
    };
  },
  (value, what) => {
    const [, signing, attempt, parts, next] = fields(5)(value, what);
    return {
      kind: "signs",
      signing: digest(signing, `${what}.signing`),
      attempt: digest(attempt, `${what}.attempt`),
      parts: partsShape(parts, `${what}.parts`),
      next: commitmentsShape(next, `${what}.next`),
    };
  },
  (value, what) => ({ kind: "confirms", transcript: digest(fields(2)(value, what)[1], what) }),
  (value, what) => ({ kind: "blames", ...accusationShape(value, what) }),
];

const bodyOf = ({ key, made, round, epoch, place, says }: JointWord): Value => [
  ...[key, fromHex(made), round, epoch, place],
  sayingValue(says),
];

/** The bytes to sign: a word counts in one network only. */
const signedBytes = (word: JointWord, group: Digest): Uint8Array =>
  signingBytes("joint-key", taggedDigest("joint-key", encode([fromHex(group), bodyOf(word)])));

/** Signs a word for a network. */
export function signJointWord(word: JointWord, signer: Signer, group: Digest): Uint8Array {
  return encodeJointWord({ ...word, signature: signer.sign(signedBytes(word, group)) });
}

/** The bytes that {@link readJointWord} reads. */
export function encodeJointWord({ signature, ...word }: SignedJointWord): Uint8Array {
  return encode([bodyOf(word), signature]);
}

/** Reads a word without verifying anything. Faults: MALFORMED_*, NOT_CANONICAL. */
export function readJointWord(wire: Uint8Array): Result<SignedJointWord> {
  return read(
    wire,
    (value, what) => {
      const [body, signature] = fields(2)(value, what);
      const [key, made, round, epoch, place, says] = fields(6)(body, what);
      const kind = Array.isArray(says) ? says[0] : undefined;
      const shape = typeof kind === "number" ? sayings[kind] : undefined;
      require(shape !== undefined, `${what} is of a known kind`);
      return {
        key: text(limits.treeNameBytesMax)(key, `${what}.key`),
        made: digest(made, `${what}.made`),
        round: natural(2 ** 32)(round, `${what}.round`),
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        place: placeShape(place, `${what}.place`),
        says: shape(says, what),
        signature: exactBytes(64)(signature, `${what}.signature`),
      };
    },
    "word about a joint key",
  );
}

/** Whether the writer signed the word. */
export function isJointWordSigned(
  { signature, ...word }: SignedJointWord,
  {
    by,
    verifier,
    group,
  }: { readonly by: PublicKey; readonly verifier: Verifier; readonly group: Digest },
): boolean {
  return verifier.verify(by, signedBytes(word, group), signature);
}

/**
 * The keys of a writer that may sign a message. A writer can reshare after it has erased the block key of the share's
 * epoch, and then signs with its node key.
 */
export function signingKeysOf(
  word: JointWord,
  { blockKey, nodeKey }: Member,
): readonly PublicKey[] {
  return word.says.kind === "deals" && isDkgMessage(word) ? [blockKey, nodeKey] : [blockKey];
}

/** The writers of an epoch as holders of a joint key: a quorum signs. */
export function signersOf({
  faults,
  members,
}: Pick<EpochConfiguration, "faults" | "members">): Holders {
  return { keys: members.map(({ blockKey }) => blockKey), needs: quorumOf(faults) };
}

/** Who deals, and for which key. The owner of an imported key has index 0. */
type Dealer = Omit<JointWord, "says">;

function contextOf(
  { key, made, round, epoch, place }: Dealer,
  to: Digest,
  isPedPop: boolean,
): Uint8Array {
  if (!isPedPop) return concatBytes([encode([key, round, epoch, place]), fromHex(to)]);
  // The change that imports a key contains the dealing, so the dealing cannot name it.
  const change = place === 0 ? null : fromHex(made);
  return fromHex(
    taggedDigest("dkg-context", encode([key, change, round, epoch, place, fromHex(to)])),
  );
}

/** The context of a dealing to the committee `to`. Its shares and proofs are valid in no other one. */
export function aboutDealing(word: JointWord, to: Digest): Uint8Array {
  return contextOf(word, to, isDkgMessage(word));
}

/** The committee that gets shares. */
export interface DealingTarget {
  readonly to: EpochConfiguration;
  /** The writers' DKG keys; `undefined` in protocol version 1. */
  readonly recipients?: readonly PublicKey[] | undefined;
  readonly random: (count: number) => Uint8Array;
}

/** Shares a secret among the writers of an epoch. */
export function dealTo(
  secret: bigint,
  dealer: Dealer,
  { to: configuration, recipients, random }: DealingTarget,
): Extract<JointSaying, { kind: "deals" }> {
  const to = configurationDigest(configuration);
  const about = contextOf(dealer, to, recipients !== undefined);
  const { keys, needs } = signersOf(configuration);
  const deal = recipients === undefined ? dealNumber : dealPedPop;
  const holders = { keys: recipients ?? keys, needs };
  return { kind: "deals", to, ...deal(secret, { holders, about, random }) };
}

/** Deals a key to the writers of an epoch, as its owner. Returns what the change by administrators needs. */
export function dealOwnedKey(name: string, seed: Uint8Array, target: DealingTarget): Uint8Array {
  const owner = { key: name, made: "" as Digest, round: 0, epoch: target.to.epoch, place: 0 };
  return encode(dealtNumberValue(dealTo(scalarOfSeed(seed), owner, target)));
}

/** Checks all that is public about a dealing to the writers of an epoch. */
export function isDealingSound(word: JointWord, to: EpochConfiguration): boolean {
  const { says } = word;
  assert(says.kind === "deals", "the message is a dealing");
  if (says.to !== configurationDigest(to)) return false;
  const holders = signersOf(to);
  const about = aboutDealing(word, says.to);
  if (says.encryption === undefined) return isNumberDealt(says, holders, about);
  return isPedPopDealing(says, { count: holders.keys.length, needs: holders.needs }, about);
}
