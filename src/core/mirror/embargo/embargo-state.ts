import { assert, type Digest, fromHex, limits, type PublicKey } from "../../base/index.ts";
import {
  bytes,
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  publicKey,
  read,
  require,
  type Shape,
  text,
  type Value,
} from "../../codec/index.ts";
import { type EncodedElement, elementShape, sentBytes } from "../../crypto/index.ts";
import { type EncryptedShare, type Holders, noRecipient } from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import { shareShape, shareValue } from "./embargo-terms.ts";

/** The phases of an embargo. The state stores the index, so the order must never change. */
const phases = ["sealed", "due", "open", "void", "over"] as const;

/**
 * An embargo in the replicated state. It lasts as long as its sealed tree. Its {@link Seal} in the store has the rest.
 */
export interface Embargo {
  /** The sealed tree, which holds the encrypted content. */
  readonly tree: string;
  readonly publisher: PublicKey;
  /** Order time at which it ends, milliseconds. */
  readonly untilMs: number;
  /**
   * `sealed`: the end has not been reached. `due`: the writers reveal their shares. `open`: the key is reconstructed,
   * and the updates are released one at a time. `over`: all are released. `void`: the decrypted data was not a valid
   * release.
   */
  readonly phase: (typeof phases)[number];
  /** The epoch whose writers hold the shares, and the PVSS context that binds the shares to this embargo. */
  readonly epoch: number;
  readonly context: Digest;
  /** The most recently released update. It must finish before the next one is released. */
  readonly releasedUpdate: Digest | undefined;
}

export function embargoValue(id: Digest, embargo: Embargo): Value {
  const { tree, publisher, untilMs, phase, epoch, context, releasedUpdate } = embargo;
  const next = releasedUpdate === undefined ? null : fromHex(releasedUpdate);
  const shares = [epoch, fromHex(context)];
  return [fromHex(id), tree, fromHex(publisher), untilMs, phases.indexOf(phase), shares, next];
}

export const embargoShape: Shape<readonly [Digest, Embargo]> = (value, what) => {
  const [id, tree, publisher, untilMs, phaseIndex, shares, releasedUpdate] = fields(7)(value, what);
  const [epoch, context] = fields(2)(shares, `${what}.shares`);
  const phase = phases[natural(phases.length - 1)(phaseIndex, `${what}.phase`)];
  require(phase !== undefined, `${what}.phase is known`);
  return [
    digest(id, `${what}.id`),
    {
      tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
      publisher: publicKey(publisher, `${what}.publisher`),
      untilMs: natural()(untilMs, `${what}.untilMs`),
      phase,
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      context: digest(context, `${what}.context`),
      releasedUpdate: optional(digest)(releasedUpdate, `${what}.releasedUpdate`) ?? undefined,
    },
  ];
};

/** The stored part of an embargo: its encrypted updates, and the PVSS shares of their key. */
export interface Seal {
  /** The change list of the update that created the embargo. */
  readonly changes: Digest;
  readonly body: Uint8Array;
  /** The publishers that signed the embargo. Their approval also counts for the updates that it releases. */
  readonly approvedBy: readonly PublicKey[];
  /** The shareholders, identified by their block keys. */
  readonly holders: Holders;
  /** The keys to which `shares` are encrypted; `undefined` for the block keys. */
  readonly recipients?: readonly PublicKey[] | undefined;
  readonly shares: readonly EncryptedShare[];
  /** Indexes of the holders that signed an invalid proof, in that order. */
  readonly faulty: ReadonlySet<number>;
  /** Decrypted shares, by holder index. */
  readonly revealed: ReadonlyMap<number, EncodedElement>;
  /** A resharing in progress: the epoch of the new holders, and the shares dealt to them, by current holder index. */
  readonly nextEpoch: number;
  readonly resharings: ReadonlyMap<number, readonly EncryptedShare[]>;
  /** The keys to which the shares in `resharings` are encrypted; `undefined` for the block keys. */
  readonly nextRecipients?: readonly PublicKey[] | undefined;
  /** The key, once it is reconstructed. */
  readonly key: Uint8Array | undefined;
}

/** Whether a holder can decrypt its share, which requires that it announced its share keys in time. */
export function hasShare({ recipients }: Seal, index: number): boolean {
  return recipients?.[index - 1] !== noRecipient;
}

export function encodeSeal(seal: Seal): Uint8Array {
  const {
    changes,
    body,
    approvedBy,
    holders,
    shares,
    faulty,
    revealed,
    nextEpoch,
    resharings,
    key,
  } = seal;
  assert(holders.keys.length === shares.length, "every holder has a share");
  const recipients = [seal.recipients, seal.nextRecipients].map(
    (keys) => keys?.map(fromHex) ?? null,
  );
  return encode([
    fromHex(changes),
    body,
    approvedBy.map(fromHex),
    [holders.threshold, holders.keys.map(fromHex)],
    shares.map(shareValue),
    [...faulty],
    [...revealed].map(([index, value]) => [index, sentBytes(value)]),
    [nextEpoch, [...resharings].map(([index, reshared]) => [index, reshared.map(shareValue)])],
    key ?? null,
    // A seal of protocol version 1 keeps its encoding.
    ...(recipients.some((keys) => keys !== null) ? recipients : []),
  ]);
}

const writersMax = limits.committeeWritersMax;
const indexShape = natural(writersMax);

const sealShape: Shape<Seal> = (value, what) => {
  const [changes, body, approvedBy, holders, shares, ...more] = fields(9, 2)(value, what);
  const [faulty, revealed, resharing, key, recipients = null, nextRecipients = null] = more;
  const [needs, keys] = fields(2)(holders, `${what}.holders`);
  const [nextEpoch, resharings] = fields(2)(resharing, `${what}.dealing`);
  const sharesShape = list(shareShape, writersMax);
  const indexed = <T>(shape: Shape<T>): Shape<readonly [number, T]> => {
    return (item, name) => {
      const [index, entry] = fields(2)(item, name);
      return [indexShape(index, `${name}.number`), shape(entry, `${name}.of`)];
    };
  };
  return {
    changes: digest(changes, `${what}.changes`),
    body: bytes(limits.messageBytesMax)(body, `${what}.body`),
    approvedBy: list(publicKey, limits.approversMax + 1)(approvedBy, `${what}.approvedBy`),
    holders: {
      threshold: indexShape(needs, `${what}.threshold`),
      keys: list(publicKey, writersMax)(keys, `${what}.keys`),
    },
    shares: sharesShape(shares, `${what}.shares`),
    faulty: new Set(list(indexShape, writersMax)(faulty, `${what}.faulty`)),
    revealed: new Map(list(indexed(elementShape), writersMax)(revealed, `${what}.revealed`)),
    nextEpoch: natural(limits.epochsMax)(nextEpoch, `${what}.nextEpoch`),
    resharings: new Map(list(indexed(sharesShape), writersMax)(resharings, `${what}.resharings`)),
    key: optional(exactBytes(32))(key, `${what}.key`) ?? undefined,
    recipients: optional(recipientsShape)(recipients, `${what}.recipients`) ?? undefined,
    nextRecipients: optional(recipientsShape)(nextRecipients, what) ?? undefined,
  };
};

/** Reads a seal from the store. */
export function decodeSeal(stored: Uint8Array): Seal {
  const seal = read(stored, sealShape, "seal");
  assert(seal.ok, "a stored seal can be decoded");
  return seal.value;
}
