import {
  type Digest,
  equalBytes,
  fromHex,
  limits,
  type PublicKey,
  type Result,
} from "../../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  natural,
  publicKey,
  read,
  require,
  type Shape,
  type Value,
} from "../../codec/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../committee/index.ts";
import {
  elementShape,
  type Signer,
  sentBytes,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../../crypto/index.ts";
import {
  type Decryption,
  decryptionProofBytes,
  deriveShareKey,
  type EncryptedShare,
  type HolderKey,
  isDecryptionValid,
  isResharingValid,
  type Prover,
  type PvssDealing,
  proofShape,
  proofValue,
  reshare,
  revealShare,
} from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import {
  embargoHolders,
  pvssDealingShape,
  pvssDealingValue,
  shareShape,
  shareValue,
} from "./embargo-terms.ts";

/** A message in which a writer reveals or reshares its PVSS share of an embargo key. */
export interface ShareMessage {
  /** The PVSS context, which identifies the embargo. */
  readonly context: Digest;
  /** The epoch in which the holder received its share, and its index in that committee, from 1. */
  readonly epoch: number;
  readonly index: number;
  readonly share: EncryptedShare;
  readonly body:
    | ({ readonly kind: "shown" } & Decryption)
    /** Reshares the share to the writers of a later epoch, identified by the digest of its configuration. */
    | ({
        readonly kind: "dealt";
        readonly epoch: number;
        readonly configuration: Digest;
      } & PvssDealing);
  /** Absent if only block keys are involved, as in protocol version 1. */
  readonly keys?: EncryptionKeys;
}

/** The keys to which a message's proof refers. The message includes them so that it can be judged without the state. */
interface EncryptionKeys {
  /** The key to which the sender's share is encrypted. */
  readonly own: PublicKey;
  /** The keys to which it reshares; none if it reveals its share. */
  readonly recipients: readonly PublicKey[];
}

/** A share message, signed with the holder's block key. */
export interface SignedShareMessage extends ShareMessage {
  readonly signature: Uint8Array;
}

function messageValue({ context, epoch, index, share, body, keys }: ShareMessage): Value {
  const bodyValue =
    body.kind === "shown"
      ? [0, sentBytes(body.value), proofValue(body.proof)]
      : [1, [body.epoch, fromHex(body.configuration)], pvssDealingValue(body)];
  const keyValues = keys === undefined ? [] : [[fromHex(keys.own), keys.recipients.map(fromHex)]];
  return [fromHex(context), epoch, index, shareValue(share), bodyValue, ...keyValues];
}

/** The PVSS context of a resharing to the committee with this configuration. */
function resharingContext(context: Digest, configuration: Digest): Uint8Array {
  return fromHex(taggedDigest("embargo", encode([fromHex(context), fromHex(configuration)])));
}

/** The bytes to sign. They include the group, so a message is valid in one network only. */
function signedBytes(message: ShareMessage, group: Digest): Uint8Array {
  return signingBytes(
    "share",
    taggedDigest("share", encode([fromHex(group), messageValue(message)])),
  );
}

/** Signs and encodes a message for a network. It does not verify the message's proof. */
export function signShareMessage(message: ShareMessage, signer: Signer, group: Digest): Uint8Array {
  return encodeShareMessage({ ...message, signature: signer.sign(signedBytes(message, group)) });
}

/** The bytes that {@link readShareMessage} reads. */
export function encodeShareMessage({ signature, ...message }: SignedShareMessage): Uint8Array {
  return encode([messageValue(message), signature]);
}

/** A holder's encrypted share, and the network that it belongs to. */
interface OwnShare
  extends Pick<ShareMessage, "context" | "epoch" | "index" | "share">,
    Pick<Prover, "labelsProofs"> {
  readonly group: Digest;
  /** Whether the share is encrypted to the holder's embargo key. Otherwise it is encrypted to its block key. */
  readonly hasShareKey?: boolean;
}

type BlockKey = HolderKey & { readonly signer: Signer };

/** Returns the signed message that reveals a share. Call it only once the embargo has ended in order time. */
export function signReveal(
  { group, hasShareKey, labelsProofs, ...own }: OwnShare,
  block: BlockKey,
  random: Prover["random"],
): Uint8Array {
  const key = hasShareKey ? deriveShareKey(block, "embargo") : block;
  const held = { context: fromHex(own.context), share: own.share, labelsProofs };
  const decryption = revealShare(held, key, random);
  const keys = hasShareKey ? { keys: { own: key.publicKey, recipients: [] } } : {};
  return signShareMessage(
    { ...own, body: { kind: "shown", ...decryption }, ...keys },
    block.signer,
    group,
  );
}

/** The committee to which a share is reshared. */
interface ResharingTarget {
  readonly to: EpochConfiguration;
  /** Their embargo keys; `undefined` in protocol version 1. */
  readonly recipients?: readonly PublicKey[] | undefined;
  readonly random: Prover["random"];
}

/** Returns the signed message that reshares a share to the writers of a later epoch. */
export function signResharing(
  { group, hasShareKey, labelsProofs, ...own }: OwnShare,
  block: BlockKey,
  { to: configuration, recipients, random }: ResharingTarget,
): Uint8Array {
  const key = hasShareKey ? deriveShareKey(block, "embargo") : block;
  const to = { epoch: configuration.epoch, configuration: configurationDigest(configuration) };
  const held = { context: resharingContext(own.context, to.configuration), share: own.share };
  const resharing = reshare(held, key, {
    holders: embargoHolders(configuration, recipients),
    random,
    labelsProofs,
  });
  const keys = recipients === undefined ? {} : { keys: { own: key.publicKey, recipients } };
  const body = { kind: "dealt", ...to, ...resharing } as const;
  return signShareMessage({ ...own, body, ...keys }, block.signer, group);
}

const bodyShape: Shape<ShareMessage["body"]> = (value, what) => {
  const [kind, first, second] = fields(3)(value, what);
  if (kind === 0)
    return {
      kind: "shown",
      value: elementShape(first, `${what}.value`),
      proof: proofShape(exactBytes(decryptionProofBytes))(second, `${what}.proof`),
    };
  require(kind === 1, `${what} is of a known kind`);
  const [epoch, configuration] = fields(2)(first, `${what}.to`);
  return {
    kind: "dealt",
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    configuration: digest(configuration, `${what}.configuration`),
    ...pvssDealingShape(second, `${what}.dealing`),
  };
};

const keysShape: Shape<EncryptionKeys> = (value, what) => {
  const [own, recipients] = fields(2)(value, what);
  return {
    own: publicKey(own, `${what}.own`),
    recipients: recipientsShape(recipients, `${what}.recipients`),
  };
};

const messageShape: Shape<ShareMessage> = (value, what) => {
  const [context, epoch, index, share, body, keys] = fields(5, 1)(value, what);
  return {
    context: digest(context, `${what}.context`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    index: natural(limits.committeeWritersMax)(index, `${what}.index`),
    share: shareShape(share, `${what}.share`),
    body: bodyShape(body, `${what}.body`),
    ...(keys === undefined ? {} : { keys: keysShape(keys, `${what}.keys`) }),
  };
};

/** Decodes a share message without verifying it. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readShareMessage(wire: Uint8Array): Result<SignedShareMessage> {
  return read(
    wire,
    (value, what) => {
      const [message, signature] = fields(2)(value, what);
      return { ...messageShape(message, what), signature: exactBytes(64)(signature, what) };
    },
    "share",
  );
}

/** Verifies the holder's signature on a message. */
export function isShareMessageSigned(
  { signature, ...message }: SignedShareMessage,
  options: {
    readonly holderKey: Signer["publicKey"];
    readonly verifier: Verifier;
    readonly group: Digest;
  },
): boolean {
  return options.verifier.verify(options.holderKey, signedBytes(message, options.group), signature);
}

/** Verifies the proof of correct decryption or resharing. `to` is the committee that receives a resharing. */
export function isShareProofValid(
  { context, share, body, keys }: ShareMessage,
  { holderKey: blockKey, to }: { readonly holderKey: PublicKey; readonly to: EpochConfiguration },
): boolean {
  const holderKey = keys?.own ?? blockKey;
  if (body.kind === "shown")
    return isDecryptionValid(body, { context: fromHex(context), share, holderKey });
  const held = { context: resharingContext(context, body.configuration), share, holderKey };
  const holders = embargoHolders(to, keys?.recipients);
  return holders.keys.length === to.members.length && isResharingValid(body, held, holders);
}

/** Whether a message quotes a share exactly as it is stored. Its proof is bound to those bytes. */
export function quotesShare(message: ShareMessage, stored: EncryptedShare): boolean {
  return equalBytes(encode(shareValue(message.share)), encode(shareValue(stored)));
}
