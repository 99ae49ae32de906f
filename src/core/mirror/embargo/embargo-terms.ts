import {
  type Digest,
  equalBytes,
  fail,
  fromHex,
  limits,
  ok,
  type PublicKey,
  type Result,
  utf8,
} from "../../base/index.ts";
import {
  bytes,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  read,
  type Shape,
  type Value,
} from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { sha512Half, taggedDigest } from "../../crypto/index.ts";
import {
  type Dealt,
  dealtProofBytes,
  type Holders,
  keyStream,
  newSecret,
  type SealedShare,
} from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import { idOf } from "../update/signed.ts";
import type { UpdateRecord } from "../update/update.ts";

/** What an update says about the embargo on the sealed tree that it writes. */
export interface EmbargoTerms {
  /** Order time at which the embargo ends, POSIX milliseconds. */
  readonly untilMs: number;
  /** What appears then. Absent in an update that only changes the time. */
  readonly sealed?: SealedUpdates | undefined;
}

/** Signed updates under a key that is shared among the writers of an epoch. */
export interface SealedUpdates {
  readonly epoch: number;
  readonly body: Uint8Array;
  readonly dealt: Dealt;
  /** The writers' embargo keys, to which the shares are encrypted; `undefined` for their block keys. */
  readonly recipients?: readonly PublicKey[] | undefined;
}

/** Longest sealed body, in bytes. */
const bodyBytesMax = 8192;
/** Updates that one embargo holds back: the release, and the removal of its sealed content. */
const updatesMax = 4;

/** How shares and what is dealt stand in messages and in the store. */
export const shareValue = ({ mask, masked }: SealedShare): Value => [mask, masked];
/** Reads {@link shareValue}. */
export const shareShape: Shape<SealedShare> = (value, what) => {
  const [mask, masked] = fields(2)(value, what);
  return {
    mask: exactBytes(32)(mask, `${what}.mask`),
    masked: exactBytes(32)(masked, `${what}.masked`),
  };
};

/** A whole dealing, with its proof. */
export const dealtValue = ({ shares, proof }: Dealt): Value => [shares.map(shareValue), proof];
/** Reads {@link dealtValue}. */
export const dealtShape: Shape<Dealt> = (value, what) => {
  const [shares, proof] = fields(2)(value, what);
  const most = limits.committeeWritersMax;
  const longest = dealtProofBytes({ keys: Array(most).fill(""), needs: most });
  return {
    shares: list(shareShape, most)(shares, `${what}.shares`),
    proof: bytes(longest)(proof, `${what}.proof`),
  };
};

const sealedShape: Shape<SealedUpdates> = (value, what) => {
  const [epoch, body, dealt, recipients] = fields(3, 1)(value, what);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    body: bytes(bodyBytesMax)(body, `${what}.body`),
    dealt: dealtShape(dealt, `${what}.dealt`),
    recipients: recipients === undefined ? undefined : recipientsShape(recipients, what),
  };
};

function encodeTerms({ untilMs, sealed }: EmbargoTerms): Uint8Array {
  const recipients = sealed?.recipients === undefined ? [] : [sealed.recipients.map(fromHex)];
  const content = sealed && [sealed.epoch, sealed.body, dealtValue(sealed.dealt), ...recipients];
  return encode([untilMs, content ?? null]);
}

/** Reads the terms in an update. Faults: MALFORMED_*, NOT_CANONICAL. */
export function readTerms(encoded: Uint8Array): Result<EmbargoTerms> {
  return read(
    encoded,
    (value, what) => {
      const [untilMs, sealed] = fields(2)(value, what);
      return {
        untilMs: natural(2 ** 48 - 1)(untilMs, `${what}.untilMs`),
        sealed: optional(sealedShape)(sealed, `${what}.sealed`) ?? undefined,
      };
    },
    "embargo",
  );
}

/** The writers of an epoch as holders of shares: f+1 of them open an embargo; two where none may lie, if two may be up. */
export function holdersOf(
  { faults: { n, f, c }, members }: Pick<EpochConfiguration, "faults" | "members">,
  recipients?: readonly PublicKey[],
): Holders {
  return {
    keys: recipients ?? members.map(({ blockKey }) => blockKey),
    needs: f > 0 ? f + 1 : Math.min(2, n - c),
  };
}

/** Names what a key is shared for. Shares of one embargo are worth nothing in another one. */
export function aboutSealed(
  { group, publisher, tree }: Pick<UpdateRecord, "group" | "publisher" | "tree">,
  { untilMs, epoch, body }: Pick<EmbargoTerms, "untilMs"> & Omit<SealedUpdates, "dealt">,
): Digest {
  const whose = [fromHex(group), fromHex(publisher), tree];
  return taggedDigest("embargo", encode([...whose, untilMs, epoch, body]));
}

/** Combines bytes with what looks random to whoever lacks the key. The same again gives the bytes back. */
function masked(key: Uint8Array, body: Uint8Array): Uint8Array {
  const stream = keyStream(key, body.length);
  return body.map((byte, i) => byte ^ (stream[i] ?? 0));
}

/** The key of an embargo's content, from the key that is shared. */
export function contentKeyOf(key: Uint8Array): Uint8Array {
  return sha512Half(key, utf8("content"));
}

/** An embargo whose content is being sealed. */
export interface Sealing {
  /** 32 bytes that encrypt the content. */
  readonly contentKey: Uint8Array;
  /** Returns the terms for the update that brings the sealed content. `updates` follow one another at the time. */
  readonly terms: (
    of: Pick<UpdateRecord, "group" | "publisher" | "tree"> & {
      readonly untilMs: number;
      readonly configuration: EpochConfiguration;
      /** The writers' embargo keys; `undefined` in protocol version 1. */
      readonly recipients?: readonly PublicKey[] | undefined;
    },
    updates: readonly Uint8Array[],
  ) => Uint8Array;
}

/** Begins an embargo with a new key. */
export function newEmbargo(random: (count: number) => Uint8Array): Sealing {
  const { key, deal } = newSecret(random);
  return {
    contentKey: contentKeyOf(key),
    terms: ({ configuration, recipients, untilMs, ...whose }, updates) => {
      const { epoch } = configuration;
      const body = masked(key, encode([...updates]));
      const about = fromHex(aboutSealed(whose, { untilMs, epoch, body }));
      const dealt = deal(holdersOf(configuration, recipients), about);
      return encodeTerms({ untilMs, sealed: { epoch, body, dealt, recipients } });
    },
  };
}

/** Terms that only change the time at which an embargo ends. */
export function newTime(untilMs: number): Uint8Array {
  return encodeTerms({ untilMs });
}

/** The identities of the updates in an embargo; none if there are none. */
export function openedUpdateIds(key: Uint8Array, body: Uint8Array): readonly Digest[] {
  const updates = openedUpdates(key, body);
  return updates.ok ? updates.value.flatMap((wire) => idOf(wire, "update") ?? []) : [];
}

/**
 * What stands in place of terms in an update that an embargo releases. Nobody else can have it ordered: whoever opens
 * the embargo first could have it refused before its time.
 */
export const releasedMark: Uint8Array = encode("released");

export function isReleased({ embargo }: Pick<UpdateRecord, "embargo">): boolean {
  return embargo !== undefined && equalBytes(embargo, releasedMark);
}

/** Opens the updates of an embargo. Fault: MALFORMED_EMBARGO, if the publisher sealed something else. */
export function openedUpdates(key: Uint8Array, body: Uint8Array): Result<readonly Uint8Array[]> {
  const updates = read(masked(key, body), list(bytes(limits.messageBytesMax), updatesMax), "body");
  return updates.ok && updates.value.length > 0
    ? ok(updates.value)
    : fail("MALFORMED_EMBARGO", "the publisher sealed something else than updates");
}
