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
  elementShape,
  type Signer,
  scalarOfSeed,
  sentBytes,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../../crypto/index.ts";
import {
  commitmentBytes,
  type Decryption,
  dealPedPop,
  dealVss,
  type Holders,
  isLabelled,
  isPedPopDealing,
  isVssDealingValid,
  type PaddedShare,
  type Proof,
  type Prover,
  proofShape,
  proofValue,
  scalarProofBytes,
  type VssDealing,
} from "../../secret/index.ts";
import { recipientsShape } from "./share-keys-codec.ts";

/** What a threshold key is requested to sign. */
export type SigningPayload =
  /** Messages that external programs verify: files, in some signature format. */
  | { readonly kind: "messages"; readonly messages: readonly Uint8Array[] }
  /** An update that the writers publish themselves. `body` is its encoded record. */
  | { readonly kind: "update"; readonly body: Uint8Array }
  /** A statement about the key itself. Its signature is kept as long as the key. */
  | { readonly kind: "certificate"; readonly message: Uint8Array }
  /** A checkpoint of the transparency log at this size. */
  | { readonly kind: "checkpoint"; readonly size: number; readonly message: Uint8Array };

/** A writer's message in the DKG, the resharing or the signing protocol of a threshold key. */
export interface ThresholdMessage {
  /** Name of the key. */
  readonly key: string;
  /** The id of the change that created the key. A later key may reuse the name. */
  readonly changeId: Digest;
  /** The number of DKG and resharing sessions that have finished. */
  readonly round: number;
  /** The sender: its epoch, and its index in that committee, from 1. The owner of an imported key has index 0. */
  readonly epoch: number;
  readonly index: number;
  readonly body: ThresholdMessageBody;
}

/** The body of a message. The names of the kinds are hashed into the replicated state, and must not change. */
export type ThresholdMessageBody =
  /** A VSS dealing to the committee with this configuration digest: a contribution to a new key, or a resharing. */
  | ({ readonly kind: "deals"; readonly to: Digest } & VssDealing)
  /** Confirms that the sender's shares from these dealers are valid. Protocol version 1 only. */
  | { readonly kind: "agrees"; readonly dealers: readonly number[] }
  /**
   * A complaint of protocol version 1. Older releases sent it; this one never does, because it can leak other shares.
   */
  | ({ readonly kind: "complains" } & Accusation)
  /**
   * Confirms that the sender's shares from the dealings with this {@link transcriptDigest} are valid. From protocol
   * version 2 on.
   */
  | { readonly kind: "confirms"; readonly transcript: Digest }
  /** Proves that the sender's share from one dealing is invalid. From protocol version 2 on. */
  | ({ readonly kind: "blames" } & Accusation)
  /** Requests signatures, and commits to the sender's nonces, one pair for each message (FROST round one). */
  | {
      readonly kind: "asks";
      readonly payload: SigningPayload;
      /** How many sets of commitments the sender has already contributed to this request. It prevents replays. */
      readonly sequence: number;
      /** Order time, milliseconds. It prevents a replay after the request has expired. */
      readonly atMs: number;
      readonly commitments: readonly Uint8Array[];
    }
  /** The sender's signature shares (FROST round two). `next` commits to fresh nonces, in case another signer fails. */
  | {
      readonly kind: "signs";
      readonly signing: Digest;
      /** The id of the {@link SigningAttempt} to which the signature shares belong. */
      readonly attempt: Digest;
      readonly signatureShares: readonly Uint8Array[];
      readonly next: readonly Uint8Array[];
    };

/**
 * Identifies a dealing by its dealer's index and its digest, and reveals the ECDH secret of the accuser's share in it.
 */
export interface Accusation extends Decryption {
  readonly dealer: number;
  readonly dealing: Digest;
}

/** A signed message of one kind. */
export type KeyMessage<Kind extends ThresholdMessageBody["kind"]> = SignedThresholdMessage & {
  readonly body: Extract<ThresholdMessageBody, { kind: Kind }>;
};

/** Whether a message is of this kind. */
export function isKind<Kind extends ThresholdMessageBody["kind"]>(
  message: SignedThresholdMessage,
  kind: Kind,
): message is KeyMessage<Kind> {
  return message.body.kind === kind;
}

/** Whether a message exists only from protocol version 2 on. Hosts of version 1 cannot decode it. */
export function isV2Message({ body }: ThresholdMessage): boolean {
  if (body.kind === "deals") return body.encryption !== undefined;
  return body.kind === "confirms" || body.kind === "blames";
}

const dealingProofs = ({ proof, encryption }: VssDealing): readonly Proof[] => [
  proof,
  ...(encryption?.proofs ?? []),
];

/** The zero-knowledge proofs in a message. */
export function proofsIn({ body }: ThresholdMessage): readonly Proof[] {
  if (body.kind === "deals") return dealingProofs(body);
  return body.kind === "complains" || body.kind === "blames" ? [body.proof] : [];
}

/** A message signed with the writer's block key. A dealing of protocol version 2 may be signed with its node key. */
export interface SignedThresholdMessage extends ThresholdMessage {
  readonly signature: Uint8Array;
}

/** The maximum number of messages in one signing request. */
export const messagesMax = 64;

const messagesShape = list(bytes(limits.messageBytesMax / 4), messagesMax);

/** The encoding of a payload in messages and in the store. */
export function signingPayloadValue(payload: SigningPayload): Value {
  switch (payload.kind) {
    case "messages":
      return [0, payload.messages];
    case "update":
      return [1, payload.body];
    case "certificate":
      return [2, payload.message];
    case "checkpoint":
      return [3, payload.size, payload.message];
  }
}

const kinds = ["messages", "update", "certificate", "checkpoint"] as const;

/** Reads {@link signingPayloadValue}. */
export const signingPayloadShape: Shape<SigningPayload> = (value, what) => {
  const [kindIndex, content, message = null] = fields(2, 1)(value, what);
  const kind = kinds[natural(kinds.length - 1)(kindIndex, `${what}.kind`)];
  require((kind === "checkpoint") === (message !== null), `${what} has the fields of its kind`);
  const messageShape = bytes(limits.messageBytesMax / 4);
  if (kind === "messages") return { kind, messages: messagesShape(content, `${what}.messages`) };
  if (kind === "update") return { kind, body: messageShape(content, `${what}.body`) };
  if (kind === "certificate") return { kind, message: messageShape(content, `${what}.message`) };
  const size = natural()(content, `${what}.size`);
  return { kind: "checkpoint", size, message: messageShape(message, `${what}.message`) };
};

/** The bytes that the key signs. */
export function messagesToSign(payload: SigningPayload): readonly Uint8Array[] {
  if (payload.kind === "messages") return payload.messages;
  if (payload.kind === "update")
    return [signingBytes("update", taggedDigest("update", payload.body))];
  return [payload.message];
}

/** Identifies a signing request. Writers that request the same payload from the same key join the same request. */
export function signingId(
  { changeId }: { readonly changeId: Digest },
  payload: SigningPayload,
): Digest {
  return taggedDigest("signing", encode([fromHex(changeId), signingPayloadValue(payload)]));
}

/** Identifies a signed message, so that others can refer to it. */
export const thresholdMessageId = (message: SignedThresholdMessage): Digest =>
  taggedDigest("joint-key", encodeThresholdMessage(message));

/** Identifies a set of dealings, so that a confirmation counts for exactly these. */
export function transcriptDigest(dealings: ReadonlyMap<number, SignedThresholdMessage>): Digest {
  return taggedDigest("dkg-transcript", encode([...dealings.values()].map(encodeThresholdMessage)));
}

const vssDealingValue = ({ coefficients, shares, proof, encryption }: VssDealing): Value => [
  coefficients.map(sentBytes),
  shares.map(({ ephemeralKey, ciphertext }) => [sentBytes(ephemeralKey), ciphertext]),
  proofValue(proof),
  ...(encryption === undefined
    ? []
    : [[encryption.recipients.map(fromHex), encryption.proofs.map(proofValue)]]),
];

const scalarProofShape = proofShape(exactBytes(scalarProofBytes));

const paddedShareShape: Shape<PaddedShare> = (value, what) => {
  const [ephemeralKey, ciphertext] = fields(2)(value, what);
  return {
    ephemeralKey: elementShape(ephemeralKey, `${what}.ephemeralKey`),
    ciphertext: exactBytes(32)(ciphertext, `${what}.ciphertext`),
  };
};

const encryptionShape: Shape<NonNullable<VssDealing["encryption"]>> = (value, what) => {
  const [recipients, proofs] = fields(2)(value, what);
  const proofsShape = list(scalarProofShape, limits.committeeWritersMax);
  return {
    recipients: recipientsShape(recipients, `${what}.recipients`),
    proofs: proofsShape(proofs, `${what}.proofs`),
  };
};

const vssDealingShape: Shape<VssDealing> = (value, what) => {
  const [coefficients, shares, proof, encryption] = fields(3, 1)(value, what);
  const writersMax = limits.committeeWritersMax;
  return {
    coefficients: list(elementShape, writersMax)(coefficients, `${what}.coefficients`),
    shares: list(paddedShareShape, writersMax)(shares, `${what}.shares`),
    proof: scalarProofShape(proof, `${what}.proof`),
    ...(encryption === undefined ? {} : { encryption: encryptionShape(encryption, what) }),
  };
};

const ownerDealingShape: Shape<VssDealing> = (value, what) => {
  const dealing = vssDealingShape(value, what);
  require(!dealingProofs(dealing).some(isLabelled), `${what} has plain proofs`);
  return dealing;
};

/** Reads what {@link dealImportedKey} returns. Error codes: MALFORMED_*, NOT_CANONICAL. */
export const readVssDealing = (encoded: Uint8Array): Result<VssDealing> =>
  read(encoded, ownerDealingShape, "dealing");

const accusationValues = ({ dealer, dealing, value, proof }: Accusation): readonly Value[] => [
  dealer,
  fromHex(dealing),
  sentBytes(value),
  proofValue(proof),
];

function bodyValue(body: ThresholdMessageBody): Value {
  switch (body.kind) {
    case "deals":
      return [0, fromHex(body.to), vssDealingValue(body)];
    case "agrees":
      return [1, body.dealers];
    case "complains":
      return [2, ...accusationValues(body)];
    case "asks":
      return [3, signingPayloadValue(body.payload), body.sequence, body.atMs, body.commitments];
    case "signs":
      return [4, fromHex(body.signing), fromHex(body.attempt), body.signatureShares, body.next];
    case "confirms":
      return [5, fromHex(body.transcript)];
    case "blames":
      return [6, ...accusationValues(body)];
  }
}

const indexShape = natural(limits.committeeWritersMax);

export const commitmentsShape: Shape<readonly Uint8Array[]> = list(
  exactBytes(commitmentBytes),
  messagesMax,
);
const signatureSharesShape: Shape<readonly Uint8Array[]> = list(exactBytes(32), messagesMax);

const accusationShape: Shape<Accusation> = (value, what) => {
  const [, dealer, dealing, point, proof] = fields(5)(value, what);
  return {
    dealer: indexShape(dealer, `${what}.dealer`),
    dealing: digest(dealing, `${what}.dealing`),
    value: elementShape(point, `${what}.value`),
    proof: scalarProofShape(proof, `${what}.proof`),
  };
};

const bodyShapes: readonly Shape<ThresholdMessageBody>[] = [
  (value, what) => {
    const [, to, dealing] = fields(3)(value, what);
    return { kind: "deals", to: digest(to, `${what}.to`), ...vssDealingShape(dealing, what) };
  },
  (value, what) => {
    const [, dealers] = fields(2)(value, what);
    const writersMax = limits.committeeWritersMax;
    return { kind: "agrees", dealers: list(indexShape, writersMax)(dealers, `${what}.dealers`) };
  },
  (value, what) => ({ kind: "complains", ...accusationShape(value, what) }),
  (value, what) => {
    const [, payload, sequence, atMs, commitments] = fields(5)(value, what);
    return {
      kind: "asks",
      payload: signingPayloadShape(payload, `${what}.payload`),
      sequence: natural()(sequence, `${what}.sequence`),
      atMs: natural()(atMs, `${what}.atMs`),
      commitments: commitmentsShape(commitments, `${what}.commitments`),
    };
  },
  (value, what) => {
    const [, signing, attempt, signatureShares, next] = fields(5)(value, what);
    return {
      kind: "signs",
      signing: digest(signing, `${what}.signing`),
      attempt: digest(attempt, `${what}.attempt`),
      signatureShares: signatureSharesShape(signatureShares, `${what}.signatureShares`),
      next: commitmentsShape(next, `${what}.next`),
    };
  },
  (value, what) => ({ kind: "confirms", transcript: digest(fields(2)(value, what)[1], what) }),
  (value, what) => ({ kind: "blames", ...accusationShape(value, what) }),
];

const messageValue = ({ key, changeId, round, epoch, index, body }: ThresholdMessage): Value => [
  key,
  fromHex(changeId),
  round,
  epoch,
  index,
  bodyValue(body),
];

/** The bytes to sign. They include the group, so a message is valid in one network only. */
const signedBytes = (message: ThresholdMessage, group: Digest): Uint8Array =>
  signingBytes(
    "joint-key",
    taggedDigest("joint-key", encode([fromHex(group), messageValue(message)])),
  );

/** Signs and encodes a message for a network. */
export function signThresholdMessage(
  message: ThresholdMessage,
  signer: Signer,
  group: Digest,
): Uint8Array {
  return encodeThresholdMessage({
    ...message,
    signature: signer.sign(signedBytes(message, group)),
  });
}

/** The bytes that {@link readThresholdMessage} reads. */
export function encodeThresholdMessage({
  signature,
  ...message
}: SignedThresholdMessage): Uint8Array {
  return encode([messageValue(message), signature]);
}

/** Decodes a message without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readThresholdMessage(wire: Uint8Array): Result<SignedThresholdMessage> {
  return read(
    wire,
    (value, what) => {
      const [fieldsValue, signature] = fields(2)(value, what);
      const [key, changeId, round, epoch, index, body] = fields(6)(fieldsValue, what);
      const kind = Array.isArray(body) ? body[0] : undefined;
      const shape = typeof kind === "number" ? bodyShapes[kind] : undefined;
      require(shape !== undefined, `${what} is of a known kind`);
      return {
        key: text(limits.treeNameBytesMax)(key, `${what}.key`),
        changeId: digest(changeId, `${what}.changeId`),
        round: natural(2 ** 32)(round, `${what}.round`),
        epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
        index: indexShape(index, `${what}.index`),
        body: shape(body, what),
        signature: exactBytes(64)(signature, `${what}.signature`),
      };
    },
    "threshold-key message",
  );
}

/** Verifies the sender's signature on a message. */
export function isThresholdMessageSigned(
  { signature, ...message }: SignedThresholdMessage,
  {
    signingKey,
    verifier,
    group,
  }: { readonly signingKey: PublicKey; readonly verifier: Verifier; readonly group: Digest },
): boolean {
  return verifier.verify(signingKey, signedBytes(message, group), signature);
}

/**
 * The keys of a writer that may sign a message. A writer can reshare after it has erased the block key of the share's
 * epoch, and then signs with its node key.
 */
export function signingKeysOf(
  message: ThresholdMessage,
  { blockKey, nodeKey }: Member,
): readonly PublicKey[] {
  return message.body.kind === "deals" && isV2Message(message) ? [blockKey, nodeKey] : [blockKey];
}

/** The writers of an epoch as holders of a threshold key. The threshold is a quorum. */
export function thresholdKeyHolders({
  faults,
  members,
}: Pick<EpochConfiguration, "faults" | "members">): Holders {
  return { keys: members.map(({ blockKey }) => blockKey), threshold: quorumOf(faults) };
}

/** Identifies a dealer and its key. The owner of an imported key has index 0. */
type Dealer = Omit<ThresholdMessage, "body">;

function buildContext(
  { key, changeId, round, epoch, index }: Dealer,
  to: Digest,
  isPedPop: boolean,
): Uint8Array {
  if (!isPedPop) return concatBytes([encode([key, round, epoch, index]), fromHex(to)]);
  // The change that imports a key contains the dealing, so the dealing cannot name it.
  const change = index === 0 ? null : fromHex(changeId);
  return fromHex(
    taggedDigest("dkg-context", encode([key, change, round, epoch, index, fromHex(to)])),
  );
}

/** The context of a dealing to the committee `to`. Its shares and proofs are valid in no other one. */
export function dealingContext(message: ThresholdMessage, to: Digest): Uint8Array {
  return buildContext(message, to, isV2Message(message));
}

/** The committee that receives the shares. */
export interface DealingTarget extends Prover {
  readonly to: EpochConfiguration;
  /** The writers' DKG keys; `undefined` in protocol version 1. */
  readonly recipients?: readonly PublicKey[] | undefined;
}

/** Shares a secret among the writers of an epoch. */
export function dealTo(
  secret: bigint,
  dealer: Dealer,
  { to: configuration, recipients, ...prover }: DealingTarget,
): Extract<ThresholdMessageBody, { kind: "deals" }> {
  const to = configurationDigest(configuration);
  const context = buildContext(dealer, to, recipients !== undefined);
  const { keys, threshold } = thresholdKeyHolders(configuration);
  const deal = recipients === undefined ? dealVss : dealPedPop;
  const holders = { keys: recipients ?? keys, threshold };
  return { kind: "deals", to, ...deal(secret, { holders, context, ...prover }) };
}

/**
 * Deals an existing key to the writers of an epoch, as its owner. Returns the dealing for the administrators' change.
 */
export function dealImportedKey(name: string, seed: Uint8Array, target: DealingTarget): Uint8Array {
  const owner = { key: name, changeId: "" as Digest, round: 0, epoch: target.to.epoch, index: 0 };
  return encode(vssDealingValue(dealTo(scalarOfSeed(seed), owner, target)));
}

/** Checks everything that is public in a dealing to the writers of an epoch. */
export function isDealingSound(message: ThresholdMessage, to: EpochConfiguration): boolean {
  const { body } = message;
  assert(body.kind === "deals", "the message is a dealing");
  if (body.to !== configurationDigest(to)) return false;
  const holders = thresholdKeyHolders(to);
  const context = dealingContext(message, body.to);
  if (body.encryption === undefined) return isVssDealingValid(body, holders, context);
  return isPedPopDealing(
    body,
    { count: holders.keys.length, threshold: holders.threshold },
    context,
  );
}
