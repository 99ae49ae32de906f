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
  fields,
  list,
  natural,
  optional,
  read,
  require,
  type Shape,
  type Value,
} from "../../codec/index.ts";
import type { EpochConfiguration } from "../../committee/index.ts";
import { elementShape, sentBytes, sha512Half, taggedDigest } from "../../crypto/index.ts";
import {
  type EncryptedShare,
  type Holders,
  isLabelled,
  keyStream,
  newSecret,
  type PvssDealing,
  proofShape,
  proofValue,
  pvssProofBytes,
} from "../../secret/index.ts";
import { recipientsShape } from "../threshold/share-keys-codec.ts";
import { releasedTreeName } from "../tree/path.ts";
import { type UpdateRecord, updateOf } from "../update/update.ts";

/** The part of an update that creates or reschedules the embargo on a sealed tree. */
export interface EmbargoTerms {
  /** Order time at which the embargo ends, POSIX milliseconds. */
  readonly untilMs: number;
  /** The updates to publish at that time. Absent in an update that only reschedules the embargo. */
  readonly sealed?: SealedUpdates | undefined;
}

/** Signed updates, encrypted under a key that is shared among the writers of an epoch by PVSS. */
export interface SealedUpdates {
  readonly epoch: number;
  readonly body: Uint8Array;
  readonly dealing: PvssDealing;
  /** The writers' embargo keys, to which the shares are encrypted; `undefined` for their block keys. */
  readonly recipients?: readonly PublicKey[] | undefined;
}

/** Maximum length of the encrypted updates, in bytes. */
const bodyBytesMax = 8192;
/** Maximum number of updates in one embargo: the release, and the removal of its sealed content. */
const updatesMax = 4;

/** The encoding of an encrypted share in messages and in the store. */
export const shareValue = ({ ephemeralKey, ciphertext }: EncryptedShare): Value => [
  sentBytes(ephemeralKey),
  sentBytes(ciphertext),
];
/** Reads {@link shareValue}. */
export const shareShape: Shape<EncryptedShare> = (value, what) => {
  const [ephemeralKey, ciphertext] = fields(2)(value, what);
  return {
    ephemeralKey: elementShape(ephemeralKey, `${what}.ephemeralKey`),
    ciphertext: elementShape(ciphertext, `${what}.ciphertext`),
  };
};

/** The encoding of a PVSS dealing, with its proof. */
export const pvssDealingValue = ({ shares, proof }: PvssDealing): Value => [
  shares.map(shareValue),
  proofValue(proof),
];
/** Reads {@link pvssDealingValue}. */
export const pvssDealingShape: Shape<PvssDealing> = (value, what) => {
  const [shares, proof] = fields(2)(value, what);
  const writersMax = limits.committeeWritersMax;
  const proofBytesMax = pvssProofBytes({ keys: Array(writersMax).fill(""), threshold: writersMax });
  return {
    shares: list(shareShape, writersMax)(shares, `${what}.shares`),
    proof: proofShape(bytes(proofBytesMax))(proof, `${what}.proof`),
  };
};

const sealedShape: Shape<SealedUpdates> = (value, what) => {
  const [epoch, body, dealingValue, recipients] = fields(3, 1)(value, what);
  const dealing = pvssDealingShape(dealingValue, `${what}.dealing`);
  require(!isLabelled(dealing.proof), `${what}.dealing has a plain proof`);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    body: bytes(bodyBytesMax)(body, `${what}.body`),
    dealing,
    recipients: recipients === undefined ? undefined : recipientsShape(recipients, what),
  };
};

function encodeTerms({ untilMs, sealed }: EmbargoTerms): Uint8Array {
  const recipients = sealed?.recipients === undefined ? [] : [sealed.recipients.map(fromHex)];
  const content = sealed && [
    sealed.epoch,
    sealed.body,
    pvssDealingValue(sealed.dealing),
    ...recipients,
  ];
  return encode([untilMs, content ?? null]);
}

/** Reads the terms in an update. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readTerms(encoded: Uint8Array): Result<EmbargoTerms> {
  return read(
    encoded,
    (value, what) => {
      const [untilMs, sealed] = fields(2)(value, what);
      return {
        untilMs: natural(neverMs)(untilMs, `${what}.untilMs`),
        sealed: optional(sealedShape)(sealed, `${what}.sealed`) ?? undefined,
      };
    },
    "embargo",
  );
}

/**
 * The writers of an epoch as holders of an embargo key. The threshold is f+1. If f is 0, it is two, unless crashes may
 * leave only one writer running.
 */
export function embargoHolders(
  { faults: { n, f, c }, members }: Pick<EpochConfiguration, "faults" | "members">,
  recipients?: readonly PublicKey[],
): Holders {
  return {
    keys: recipients ?? members.map(({ blockKey }) => blockKey),
    threshold: f > 0 ? f + 1 : Math.min(2, n - c),
  };
}

/** Returns the PVSS context of an embargo. It makes the shares of one embargo useless for another. */
export function embargoContext(
  { group, publisher, tree }: Pick<UpdateRecord, "group" | "publisher" | "tree">,
  { untilMs, epoch, body }: Pick<EmbargoTerms, "untilMs"> & Omit<SealedUpdates, "dealing">,
): Digest {
  const owner = [fromHex(group), fromHex(publisher), tree];
  return taggedDigest("embargo", encode([...owner, untilMs, epoch, body]));
}

/** Encrypts or decrypts: XORs the bytes with the key stream of `key`. */
function applyKeyStream(key: Uint8Array, body: Uint8Array): Uint8Array {
  const stream = keyStream(key, body.length);
  return body.map((byte, i) => byte ^ (stream[i] ?? 0));
}

/** Derives the key that encrypts an embargo's files from the secret-shared key. */
export function deriveContentKey(key: Uint8Array): Uint8Array {
  return sha512Half(key, utf8("content"));
}

/** The publisher's side of a new embargo. */
export interface NewEmbargo {
  /** 32 bytes that encrypt the content. */
  readonly contentKey: Uint8Array;
  /**
   * Returns the encoded terms for the update that uploads the sealed content. `updates` are released in order at its
   * end.
   */
  readonly terms: (
    options: Pick<UpdateRecord, "group" | "publisher" | "tree"> & {
      readonly untilMs: number;
      readonly configuration: EpochConfiguration;
      /** The writers' embargo keys; `undefined` in protocol version 1. */
      readonly recipients?: readonly PublicKey[] | undefined;
    },
    updates: readonly Uint8Array[],
  ) => Uint8Array;
}

/** Generates the key of a new embargo. */
export function newEmbargo(random: (count: number) => Uint8Array): NewEmbargo {
  const { key, deal } = newSecret(random);
  return {
    contentKey: deriveContentKey(key),
    terms: ({ configuration, recipients, untilMs, ...owner }, updates) => {
      const { epoch } = configuration;
      const body = applyKeyStream(key, encode([...updates]));
      const context = fromHex(embargoContext(owner, { untilMs, epoch, body }));
      const dealing = deal(embargoHolders(configuration, recipients), context);
      return encodeTerms({ untilMs, sealed: { epoch, body, dealing, recipients } });
    },
  };
}

/** Returns terms that only change the time at which an embargo ends. */
export function rescheduleTerms(untilMs: number): Uint8Array {
  return encodeTerms({ untilMs });
}

/** The end time of a withdrawal. Unlike a plain deletion of the sealed tree, that is refused once it is too late. */
export const neverMs: number = 2 ** 48 - 1;

/** An embargo may release only updates of its own publisher, for its sealed tree or for the tree that this one targets. */
export function mayRelease({ tree, publisher }: EmbargoOwner, record: UpdateRecord): boolean {
  const isForTree = record.tree === tree || record.tree === releasedTreeName(tree);
  return isForTree && record.publisher === publisher && isReleased(record);
}

type EmbargoOwner = Pick<UpdateRecord, "tree" | "publisher">;

/** The encoded updates that an embargo may release. Their signatures are not verified yet. */
export function releasedUpdates(
  embargo: EmbargoOwner,
  key: Uint8Array,
  body: Uint8Array,
): readonly Uint8Array[] {
  const updates = decryptUpdates(key, body);
  return (updates.ok ? updates.value : []).filter((wire) => {
    const record = updateOf(wire);
    return record !== undefined && mayRelease(embargo, record);
  });
}

/**
 * Replaces the terms in an update that an embargo releases. Execution ignores a submitted update with this mark.
 * Otherwise the first party to decrypt the embargo could submit the update early and get it refused.
 */
export const releasedMark: Uint8Array = encode("released");

/** Whether an update was signed to be released by an embargo. */
export function isReleased({ embargo }: Pick<UpdateRecord, "embargo">): boolean {
  return embargo !== undefined && equalBytes(embargo, releasedMark);
}

/** Decrypts the updates of an embargo. Error code: MALFORMED_EMBARGO, if the plaintext is not a list of updates. */
export function decryptUpdates(key: Uint8Array, body: Uint8Array): Result<readonly Uint8Array[]> {
  const updates = read(
    applyKeyStream(key, body),
    list(bytes(limits.messageBytesMax), updatesMax),
    "body",
  );
  return updates.ok && updates.value.length > 0
    ? ok(updates.value)
    : fail("MALFORMED_EMBARGO", "the decrypted content of the embargo is not a list of updates");
}
