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
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../../crypto/index.ts";
import {
  type Dealt,
  dealShare,
  deriveShareKey,
  type HolderKey,
  isShareDealt,
  isShown,
  type SealedShare,
  type Shown,
  shownProofBytes,
  showShare,
} from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import { dealtShape, dealtValue, holdersOf, shareShape, shareValue } from "./embargo-terms.ts";

/** What a writer of an epoch says about its share in the key of an embargo. */
export interface ShareWord {
  /** Digest that the shares are about. */
  readonly about: Digest;
  /** The epoch in whose committee the holder has its share, and its number there, from 1 on. */
  readonly epoch: number;
  readonly number: number;
  readonly share: SealedShare;
  readonly says:
    | ({ readonly kind: "shown" } & Shown)
    /** Deals the share to the writers of a later epoch, whose configuration it names. */
    | ({ readonly kind: "dealt"; readonly epoch: number; readonly configuration: Digest } & Dealt);
  /** Absent if only block keys are involved, as in protocol version 1. */
  readonly keys?: EncryptionKeys;
}

/** The keys that the proof in a message is about. The message names them so that it can be judged without the state. */
interface EncryptionKeys {
  /** The key to which the sender's share is encrypted. */
  readonly own: PublicKey;
  /** The keys to which it reshares; none if it reveals its share. */
  readonly recipients: readonly PublicKey[];
}

/** A word with the signature of the holder's block key. */
export interface SignedWord extends ShareWord {
  readonly signature: Uint8Array;
}

function bodyOf({ about, epoch, number, share, says, keys }: ShareWord): Value {
  const said =
    says.kind === "shown"
      ? [0, says.value, says.proof]
      : [1, [says.epoch, fromHex(says.configuration)], dealtValue(says)];
  const named = keys === undefined ? [] : [[fromHex(keys.own), keys.recipients.map(fromHex)]];
  return [fromHex(about), epoch, number, shareValue(share), said, ...named];
}

/** What the shares for a later epoch are about. */
function aboutNext(about: Digest, configuration: Digest): Uint8Array {
  return fromHex(taggedDigest("embargo", encode([fromHex(about), fromHex(configuration)])));
}

/** The bytes to sign: a word counts in one network only. */
function signedBytes(word: ShareWord, group: Digest): Uint8Array {
  return signingBytes("share", taggedDigest("share", encode([fromHex(group), bodyOf(word)])));
}

/** Signs a word for a network, whether it is true or not. */
export function signWord(word: ShareWord, signer: Signer, group: Digest): Uint8Array {
  return encodeWord({ ...word, signature: signer.sign(signedBytes(word, group)) });
}

/** The bytes that {@link readShareWord} reads. */
export function encodeWord({ signature, ...word }: SignedWord): Uint8Array {
  return encode([bodyOf(word), signature]);
}

type Random = (count: number) => Uint8Array;

/** A holder's share, and the network for which it speaks. */
interface Own extends Pick<ShareWord, "about" | "epoch" | "number" | "share"> {
  readonly group: Digest;
  /** Whether the share is encrypted to the holder's embargo key. Otherwise it is encrypted to its block key. */
  readonly hasShareKey?: boolean;
}

type BlockKey = HolderKey & { readonly signer: Signer };

/** Opens a share. The holder must not do so before the embargo has ended by the order's time. */
export function signShown(
  { group, hasShareKey, ...own }: Own,
  block: BlockKey,
  random: Random,
): Uint8Array {
  const key = hasShareKey ? deriveShareKey(block, "embargo") : block;
  const shown = showShare({ about: fromHex(own.about), share: own.share }, key, random);
  const keys = hasShareKey ? { keys: { own: key.publicKey, recipients: [] } } : {};
  return signWord({ ...own, says: { kind: "shown", ...shown }, ...keys }, block.signer, group);
}

/** The committee to which a share is reshared. */
interface Successors {
  readonly to: EpochConfiguration;
  /** Their embargo keys; `undefined` in protocol version 1. */
  readonly recipients?: readonly PublicKey[] | undefined;
  readonly random: Random;
}

/** Deals a share to the writers of a later epoch. */
export function signDealt(
  { group, hasShareKey, ...own }: Own,
  block: BlockKey,
  { to: configuration, recipients, random }: Successors,
): Uint8Array {
  const key = hasShareKey ? deriveShareKey(block, "embargo") : block;
  const to = { epoch: configuration.epoch, configuration: configurationDigest(configuration) };
  const held = { about: aboutNext(own.about, to.configuration), share: own.share };
  const dealt = dealShare(held, key, { holders: holdersOf(configuration, recipients), random });
  const keys = recipients === undefined ? {} : { keys: { own: key.publicKey, recipients } };
  const says = { kind: "dealt", ...to, ...dealt } as const;
  return signWord({ ...own, says, ...keys }, block.signer, group);
}

const saysShape: Shape<ShareWord["says"]> = (value, what) => {
  const [kind, first, second] = fields(3)(value, what);
  if (kind === 0)
    return {
      kind: "shown",
      value: exactBytes(32)(first, `${what}.value`),
      proof: exactBytes(shownProofBytes)(second, `${what}.proof`),
    };
  require(kind === 1, `${what} is of a known kind`);
  const [epoch, configuration] = fields(2)(first, `${what}.to`);
  return {
    kind: "dealt",
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    configuration: digest(configuration, `${what}.configuration`),
    ...dealtShape(second, `${what}.dealt`),
  };
};

const keysShape: Shape<EncryptionKeys> = (value, what) => {
  const [own, recipients] = fields(2)(value, what);
  return {
    own: publicKey(own, `${what}.own`),
    recipients: recipientsShape(recipients, `${what}.recipients`),
  };
};

const wordShape: Shape<ShareWord> = (value, what) => {
  const [about, epoch, number, share, says, keys] = fields(5, 1)(value, what);
  return {
    about: digest(about, `${what}.about`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    number: natural(limits.committeeWritersMax)(number, `${what}.number`),
    share: shareShape(share, `${what}.share`),
    says: saysShape(says, `${what}.says`),
    ...(keys === undefined ? {} : { keys: keysShape(keys, `${what}.keys`) }),
  };
};

/** Reads a word without verifying anything. Faults: MALFORMED_*, NOT_CANONICAL. */
export function readShareWord(wire: Uint8Array): Result<SignedWord> {
  return read(
    wire,
    (value, what) => {
      const [word, signature] = fields(2)(value, what);
      return { ...wordShape(word, what), signature: exactBytes(64)(signature, what) };
    },
    "share",
  );
}

/** Whether the holder signed the word. */
export function isWordSigned(
  { signature, ...word }: SignedWord,
  of: { readonly by: Signer["publicKey"]; readonly verifier: Verifier; readonly group: Digest },
): boolean {
  return of.verifier.verify(of.by, signedBytes(word, of.group), signature);
}

/** Whether the holder did what it says. `to` are the writers of the epoch to which it deals its share. */
export function isWordTrue(
  { about, share, says, keys }: ShareWord,
  { by: blockKey, to }: { readonly by: PublicKey; readonly to: EpochConfiguration },
): boolean {
  const by = keys?.own ?? blockKey;
  if (says.kind === "shown") return isShown(says, { about: fromHex(about), share, by });
  const held = { about: aboutNext(about, says.configuration), share, by };
  const holders = holdersOf(to, keys?.recipients);
  return holders.keys.length === to.members.length && isShareDealt(says, held, holders);
}

export const isSameShare = (a: SealedShare, b: SealedShare): boolean =>
  equalBytes(a.mask, b.mask) && equalBytes(a.masked, b.masked);
