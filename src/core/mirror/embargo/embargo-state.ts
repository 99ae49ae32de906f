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
import { type Holders, noRecipient, type SealedShare } from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import { shareShape, shareValue } from "./embargo-terms.ts";

/** States of an embargo, by number. The order never changes. */
const phases = ["sealed", "due", "open", "void", "over"] as const;

/** An embargo, as long as its sealed tree exists. It is part of the replicated state; a {@link Seal} has the rest. */
export interface Embargo {
  /** The sealed tree. */
  readonly tree: string;
  readonly publisher: PublicKey;
  /** Order time at which it ends, milliseconds. */
  readonly untilMs: number;
  /**
   * `due`: writers show their shares. `open`: its updates are released one after the other. `over`: all of them are.
   * `void`: the publisher sealed something else.
   */
  readonly phase: (typeof phases)[number];
  /** The epoch whose writers hold the shares, and the digest that these are about. */
  readonly epoch: number;
  readonly about: Digest;
  /** The update that was released last. It must be finished before the next one. */
  readonly awaited: Digest | undefined;
}

export function embargoValue(id: Digest, embargo: Embargo): Value {
  const { tree, publisher, untilMs, phase, epoch, about, awaited } = embargo;
  const next = awaited === undefined ? null : fromHex(awaited);
  const shares = [epoch, fromHex(about)];
  return [fromHex(id), tree, fromHex(publisher), untilMs, phases.indexOf(phase), shares, next];
}

export const embargoShape: Shape<readonly [Digest, Embargo]> = (value, what) => {
  const [id, tree, publisher, untilMs, number, shares, awaited] = fields(7)(value, what);
  const [epoch, about] = fields(2)(shares, `${what}.shares`);
  const phase = phases[natural(phases.length - 1)(number, `${what}.phase`)];
  require(phase !== undefined, `${what}.phase is known`);
  return [
    digest(id, `${what}.id`),
    {
      tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
      publisher: publicKey(publisher, `${what}.publisher`),
      untilMs: natural()(untilMs, `${what}.untilMs`),
      phase,
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      about: digest(about, `${what}.about`),
      awaited: optional(digest)(awaited, `${what}.awaited`) ?? undefined,
    },
  ];
};

/** What the store has about an embargo: its sealed updates, and the shares in their key. */
export interface Seal {
  /** Change list of the update that brought it. */
  readonly changes: Digest;
  readonly body: Uint8Array;
  /** The publishers who signed the embargo. They also sign for what it releases. */
  readonly approvedBy: readonly PublicKey[];
  /** The holders, by their block keys. */
  readonly holders: Holders;
  /** The keys to which `shares` are encrypted; `undefined` for the block keys. */
  readonly recipients?: readonly PublicKey[] | undefined;
  readonly shares: readonly SealedShare[];
  /** Numbers of holders who signed a false proof. Their words are ignored. */
  readonly liars: ReadonlySet<number>;
  /** Opened shares, by the numbers of their holders. */
  readonly shown: ReadonlyMap<number, Uint8Array>;
  /** Shares for the writers of the epoch `to`, by the numbers of the present holders. */
  readonly to: number;
  readonly dealt: ReadonlyMap<number, readonly SealedShare[]>;
  /** The keys to which the shares in `dealt` are encrypted; `undefined` for the block keys. */
  readonly nextRecipients?: readonly PublicKey[] | undefined;
  /** The key, once it is open. */
  readonly key: Uint8Array | undefined;
}

/** Whether a holder can decrypt its share: it had announced its share keys in time. */
export function hasShare({ recipients }: Seal, number: number): boolean {
  return recipients?.[number - 1] !== noRecipient;
}

export function encodeSeal(seal: Seal): Uint8Array {
  const { changes, body, approvedBy, holders, shares, liars, shown, to, dealt, key } = seal;
  assert(holders.keys.length === shares.length, "every holder has a share");
  const recipients = [seal.recipients, seal.nextRecipients].map(
    (keys) => keys?.map(fromHex) ?? null,
  );
  return encode([
    fromHex(changes),
    body,
    approvedBy.map(fromHex),
    [holders.needs, holders.keys.map(fromHex)],
    shares.map(shareValue),
    [...liars],
    [...shown].map(([number, value]) => [number, value]),
    [to, [...dealt].map(([number, of]) => [number, of.map(shareValue)])],
    key ?? null,
    // A seal of protocol version 1 keeps its encoding.
    ...(recipients.some((keys) => keys !== null) ? recipients : []),
  ]);
}

const most = limits.committeeWritersMax;
const numberShape = natural(most);

const sealShape: Shape<Seal> = (value, what) => {
  const [changes, body, approvedBy, holding, shares, ...more] = fields(9, 2)(value, what);
  const [liars, shown, dealing, key, recipients = null, nextRecipients = null] = more;
  const [needs, keys] = fields(2)(holding, `${what}.holders`);
  const [to, dealt] = fields(2)(dealing, `${what}.dealing`);
  const sharesShape = list(shareShape, most);
  const numbered = <T>(shape: Shape<T>): Shape<readonly [number, T]> => {
    return (item, name) => {
      const [number, of] = fields(2)(item, name);
      return [numberShape(number, `${name}.number`), shape(of, `${name}.of`)];
    };
  };
  return {
    changes: digest(changes, `${what}.changes`),
    body: bytes(limits.messageBytesMax)(body, `${what}.body`),
    approvedBy: list(publicKey, limits.approversMax + 1)(approvedBy, `${what}.approvedBy`),
    holders: {
      needs: numberShape(needs, `${what}.needs`),
      keys: list(publicKey, most)(keys, `${what}.keys`),
    },
    shares: sharesShape(shares, `${what}.shares`),
    liars: new Set(list(numberShape, most)(liars, `${what}.liars`)),
    shown: new Map(list(numbered(exactBytes(32)), most)(shown, `${what}.shown`)),
    to: natural(limits.epochsMax)(to, `${what}.to`),
    dealt: new Map(list(numbered(sharesShape), most)(dealt, `${what}.dealt`)),
    key: optional(exactBytes(32))(key, `${what}.key`) ?? undefined,
    recipients: optional(recipientsShape)(recipients, `${what}.recipients`) ?? undefined,
    nextRecipients: optional(recipientsShape)(nextRecipients, what) ?? undefined,
  };
};

/** Reads a seal from the store. */
export function decodeSeal(stored: Uint8Array): Seal {
  const seal = read(stored, sealShape, "seal");
  assert(seal.ok, "the store has what was written");
  return seal.value;
}
