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
import type { Holders } from "../../secret/index.ts";
import type { SigningAttempt } from "./attempt.ts";
import {
  commitmentsShape,
  encodeThresholdMessage,
  messagesMax,
  readThresholdMessage,
  type SignedThresholdMessage,
  type SigningPayload,
  signingPayloadShape,
  signingPayloadValue,
} from "./messages.ts";

/** A threshold key in the replicated state. Each writer holds a share, and no writer has the whole key. */
export interface ThresholdKey {
  /** The id of the administrators' change that created the key. */
  readonly changeId: Digest;
  /** When the key was requested, or for an imported key the time that its owner gave. POSIX seconds. */
  readonly createdS: number;
  /** `undefined` until the DKG has finished. */
  readonly publicKey: PublicKey | undefined;
  /** The epoch whose writers hold the shares, and the number of finished DKG and resharing sessions. */
  readonly epoch: number;
  readonly round: number;
  /** Increases whenever the key or one of its sessions changes. */
  readonly revision: number;
  /** The key's self-signature over its name, for programs that require one. */
  readonly certificate: Uint8Array | undefined;
  /** The 8-byte key number by which minisign and signify identify an imported key. */
  readonly keyNumber: Uint8Array | undefined;
  /** Absent in protocol version 1. */
  readonly dkg?: DkgState;
}

/** What the DKG of a key remembers across its sessions. */
export interface DkgState {
  /** Whether administrators allowed the key to be created although some writers have not confirmed their shares. */
  readonly allowsAbsent: boolean;
  /** The writers that were proven to cheat in `epoch`, in that order. Before protocol version 5, only dealers. */
  readonly offenders: readonly Offender[];
  readonly epoch: number;
}

/** A writer that sent a false message about a threshold key. */
export interface Offender {
  readonly nodeKey: PublicKey;
  /** Absent before protocol version 5. */
  readonly evidence?: Digest;
}

/** Offenders come from at most two committees, unless there are fallbacks. Beyond this limit, the oldest are dropped. */
export const offendersMax: number = 2 * limits.committeeWritersMax;

const offenderValue = ({ nodeKey, evidence }: Offender): Value =>
  evidence === undefined ? fromHex(nodeKey) : [fromHex(nodeKey), fromHex(evidence)];

const offenderShape: Shape<Offender> = (value, what) => {
  if (!Array.isArray(value)) return { nodeKey: publicKey(value, what) };
  const [nodeKey, evidence] = fields(2)(value, what);
  return { nodeKey: publicKey(nodeKey, what), evidence: digest(evidence, what) };
};

type ThresholdKeys = ReadonlyMap<string, ThresholdKey>;

/** The offenders of all keys, each with the key and the epoch of its offence. */
export function keyOffences(
  keys: ThresholdKeys,
): readonly (Offender & { readonly key: string; readonly epoch: number })[] {
  return [...keys].flatMap(
    ([key, { dkg }]) =>
      dkg?.offenders.map((offender) => ({ ...offender, key, epoch: dkg.epoch })) ?? [],
  );
}

/** Removes a writer from the offenders of every key. */
export function withoutOffender(keys: ThresholdKeys, culprit: PublicKey): ThresholdKeys {
  const pardoned = (key: ThresholdKey): ThresholdKey => {
    const { dkg, revision } = key;
    if (!dkg?.offenders.some(({ nodeKey }) => nodeKey === culprit)) return key;
    const offenders = dkg.offenders.filter(({ nodeKey }) => nodeKey !== culprit);
    return { ...key, dkg: { ...dkg, offenders }, revision: revision + 1 };
  };
  return new Map([...keys].map(([name, key]) => [name, pardoned(key)]));
}

const dkgShape: Shape<DkgState> = (value, what) => {
  const [allowsAbsent, offenders, epoch] = fields(3)(value, what);
  return {
    allowsAbsent: natural(1)(allowsAbsent, `${what}.allowsAbsent`) === 1,
    offenders: list(offenderShape, offendersMax)(offenders, `${what}.offenders`),
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
  };
};

export function thresholdKeyValue([name, key]: readonly [string, ThresholdKey]): Value {
  const {
    changeId,
    createdS,
    publicKey: groupKey,
    epoch,
    round,
    revision,
    certificate,
    keyNumber,
    dkg,
  } = key;
  const groupKeyValue = groupKey === undefined ? null : fromHex(groupKey);
  const metadata = [certificate ?? null, keyNumber ?? null];
  const dkgFields = dkg
    ? [[dkg.allowsAbsent ? 1 : 0, dkg.offenders.map(offenderValue), dkg.epoch]]
    : [];
  return [
    name,
    fromHex(changeId),
    createdS,
    groupKeyValue,
    epoch,
    round,
    revision,
    ...metadata,
    ...dkgFields,
  ];
}

export const thresholdKeyShape: Shape<readonly [string, ThresholdKey]> = (value, what) => {
  const [name, changeId, createdS, groupKey, epoch, round, revision, ...metadata] = fields(9, 1)(
    value,
    what,
  );
  const [certificate, keyNumber, dkg] = metadata;
  return [
    text(limits.treeNameBytesMax)(name, `${what}.name`),
    {
      changeId: digest(changeId, `${what}.changeId`),
      createdS: natural()(createdS, `${what}.createdS`),
      publicKey: optional(publicKey)(groupKey, `${what}.publicKey`) ?? undefined,
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      round: natural()(round, `${what}.round`),
      revision: natural()(revision, `${what}.revision`),
      certificate: optional(exactBytes(64))(certificate, `${what}.certificate`) ?? undefined,
      keyNumber: optional(exactBytes(8))(keyNumber, `${what}.keyNumber`) ?? undefined,
      ...(dkg === undefined ? {} : { dkg: dkgShape(dkg, `${what}.dkg`) }),
    },
  ];
};

/** The summary of a signing request in the replicated state. Its {@link Signing} in the store has the rest. */
export interface OpenSigning {
  readonly key: string;
  /** Index of the first writer that requested it. */
  readonly requester: number;
  readonly sinceMs: number;
  readonly isDone: boolean;
  /** Increases whenever a message changes the request. */
  readonly revision: number;
}

export function openSigningValue([id, signing]: readonly [Digest, OpenSigning]): Value {
  return [
    fromHex(id),
    signing.key,
    signing.requester,
    signing.sinceMs,
    signing.isDone ? 1 : 0,
    signing.revision,
  ];
}

export const openSigningShape: Shape<readonly [Digest, OpenSigning]> = (value, what) => {
  const [id, key, requester, sinceMs, isDone, revision] = fields(6)(value, what);
  return [
    digest(id, `${what}.id`),
    {
      key: text(limits.treeNameBytesMax)(key, `${what}.key`),
      requester: natural(limits.committeeWritersMax)(requester, `${what}.requester`),
      sinceMs: natural()(sinceMs, `${what}.sinceMs`),
      isDone: natural(1)(isDone, `${what}.isDone`) === 1,
      revision: natural()(revision, `${what}.revision`),
    },
  ];
};

/** Signed messages by sender index. The owner of an imported key is not a writer, and has index 0. */
export type MessagesByIndex = ReadonlyMap<number, SignedThresholdMessage>;

/** One sharing of a threshold key: its holders, and the dealings from which their shares result. */
export interface Sharing {
  /** The epoch of the holders. */
  readonly epoch: number;
  readonly holders: Holders;
  readonly dealings: MessagesByIndex;
  /** Whether the dealings reshare an existing key. Otherwise they add up to a new key. */
  readonly isResharing: boolean;
  /** The combined VSS commitments. The first one is the public key. */
  readonly coefficients: readonly EncodedElement[];
  /** Holders that have verified and confirmed their shares. */
  readonly confirmed: ReadonlySet<number>;
  /** Dealers that were proven faulty. In protocol version 2, only those whose dealings are part of this sharing. */
  readonly faulty: ReadonlySet<number>;
}

/** The stored state of a DKG or resharing session for the writers of an epoch. */
export interface SessionRecord {
  readonly epoch: number;
  /** At most as many as the session needs. */
  readonly dealings: MessagesByIndex;
  /** Dealers that were proven faulty. Protocol version 2 keeps them in {@link DkgState}. */
  readonly faulty: ReadonlySet<number>;
  /** Writers that have verified and confirmed their shares. */
  readonly confirmed: ReadonlySet<number>;
  /** The order time since which the session has enough dealings; 0 until then. */
  readonly completeSinceMs: number;
  /** Whether it is due, but lacks confirmations because the key has no room for another fallback. */
  readonly isHeldBack?: boolean;
}

const writersMax = limits.committeeWritersMax;
const indexShape = natural(writersMax);
const indexSetShape: Shape<ReadonlySet<number>> = (value, what) =>
  new Set(list(indexShape, writersMax)(value, what));

const messagesValue = (dealings: MessagesByIndex): Value =>
  [...dealings.values()].map(encodeThresholdMessage);
const messagesShape: Shape<MessagesByIndex> = (value, what) =>
  new Map(
    list(bytes(limits.messageBytesMax), writersMax)(value, what).map((wire) => {
      const message = readThresholdMessage(wire);
      require(message.ok, `${what} are threshold-key messages`);
      return [message.value.index, message.value];
    }),
  );

export function encodeSharing(sharing: Sharing): Uint8Array {
  const { epoch, holders, dealings, isResharing, coefficients, confirmed, faulty } = sharing;
  const holdersValue = [holders.threshold, holders.keys.map(fromHex)];
  const indexSets = [[...confirmed], [...faulty]];
  return encode([
    epoch,
    holdersValue,
    messagesValue(dealings),
    isResharing ? 1 : 0,
    coefficients.map(sentBytes),
    ...indexSets,
  ]);
}

/** Reads a sharing from the store. */
export function decodeSharing(stored: Uint8Array): Sharing {
  return fromStore(stored, (value, what) => {
    const [epoch, holdersValue, dealings, isResharing, ...more] = fields(7)(value, what);
    const [coefficients, confirmed, faulty] = more;
    const [threshold, keys] = fields(2)(holdersValue, `${what}.holders`);
    return {
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      holders: {
        threshold: indexShape(threshold, `${what}.threshold`),
        keys: list(publicKey, writersMax)(keys, `${what}.keys`),
      },
      dealings: messagesShape(dealings, `${what}.dealings`),
      isResharing: natural(1)(isResharing, `${what}.isResharing`) === 1,
      coefficients: list(elementShape, writersMax)(coefficients, `${what}.coefficients`),
      confirmed: indexSetShape(confirmed, `${what}.confirmed`),
      faulty: indexSetShape(faulty, `${what}.faulty`),
    };
  });
}

export function encodeSession({
  epoch,
  dealings,
  faulty,
  confirmed,
  completeSinceMs,
  isHeldBack,
}: SessionRecord): Uint8Array {
  const always = [epoch, messagesValue(dealings), [...faulty], [...confirmed], completeSinceMs];
  return encode(isHeldBack === true ? [...always, 1] : always);
}

/** Reads a DKG session from the store. */
export function decodeSession(stored: Uint8Array): SessionRecord {
  return fromStore(stored, (value, what) => {
    const [epoch, dealings, faulty, confirmed, completeSinceMs, held] = fields(5, 1)(value, what);
    return {
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      dealings: messagesShape(dealings, `${what}.dealings`),
      faulty: indexSetShape(faulty, `${what}.faulty`),
      confirmed: indexSetShape(confirmed, `${what}.confirmed`),
      completeSinceMs: natural()(completeSinceMs, `${what}.completeSinceMs`),
      ...(held === undefined ? {} : { isHeldBack: natural(1)(held, `${what}.isHeldBack`) === 1 }),
    };
  });
}

function fromStore<T>(stored: Uint8Array, shape: Shape<T>, itemsMax?: number): T {
  const decoded = read(stored, shape, "threshold key", itemsMax);
  assert(decoded.ok, "a stored record can be decoded");
  return decoded.value;
}

/** A signing request, as the store keeps it. */
export interface Signing {
  readonly payload: SigningPayload;
  /** Nonce commitments that no attempt uses yet, by participant index. */
  readonly waiting: ReadonlyMap<number, readonly Uint8Array[]>;
  readonly attempts: readonly AttemptRecord[];
  /** How many sets of commitments each writer has contributed. */
  readonly commitmentCounts: ReadonlyMap<number, number>;
  /** How many attempts each writer abandoned without sending its signature shares. */
  readonly abandonCounts: ReadonlyMap<number, number>;
  /** Writers that sent an invalid signature share. */
  readonly faulty: ReadonlySet<number>;
  /** One signature for each message, once signing has finished. */
  readonly signatures: readonly Uint8Array[] | undefined;
}

/** The attempts that the record of a request can hold. With more, it might not fit into a snapshot. */
export const attemptsMax = 16;

/** The signers of an attempt, and the messages with the signature shares that they have sent. */
export interface AttemptRecord extends Pick<SigningAttempt, "signers"> {
  readonly responses: MessagesByIndex;
}

/** Reads a map that is keyed by participant index. */
export const byIndex = <T>(shape: Shape<T>): Shape<ReadonlyMap<number, T>> => {
  const entryShape: Shape<readonly [number, T]> = (value, what) => {
    const [index, entry] = fields(2)(value, what);
    return [indexShape(index, `${what}.index`), shape(entry, what)];
  };
  return (value, what) => new Map(list(entryShape, writersMax)(value, what));
};

const pairs = (map: ReadonlyMap<number, Value>): Value =>
  [...map].map(([index, entry]) => [index, entry]);

export function encodeSigning(signing: Signing): Uint8Array {
  const { payload, waiting, attempts, commitmentCounts, abandonCounts, faulty, signatures } =
    signing;
  return encode([
    signingPayloadValue(payload),
    pairs(waiting),
    attempts.map(({ signers, responses }) => [pairs(signers), messagesValue(responses)]),
    [pairs(commitmentCounts), pairs(abandonCounts)],
    [...faulty],
    signatures ?? null,
  ]);
}

const attemptShape: Shape<AttemptRecord> = (value, what) => {
  const [signers, responses] = fields(2)(value, what);
  return {
    signers: byIndex(commitmentsShape)(signers, `${what}.signers`),
    responses: messagesShape(responses, `${what}.responses`),
  };
};

/** Reads a signing request from the store. */
export function decodeSigning(stored: Uint8Array): Signing {
  const shape: Shape<Signing> = (value, what) => {
    const [payload, waiting, attempts, counts, faulty, signatures] = fields(6)(value, what);
    const [commitmentCounts, abandonCounts] = fields(2)(counts, `${what}.counts`);
    return {
      payload: signingPayloadShape(payload, `${what}.payload`),
      waiting: byIndex(commitmentsShape)(waiting, `${what}.waiting`),
      attempts: list(attemptShape, attemptsMax)(attempts, `${what}.attempts`),
      commitmentCounts: byIndex(natural())(commitmentCounts, `${what}.commitmentCounts`),
      abandonCounts: byIndex(natural())(abandonCounts, `${what}.abandonCounts`),
      faulty: indexSetShape(faulty, `${what}.faulty`),
      signatures:
        optional(list(exactBytes(64), messagesMax))(signatures, `${what}.signatures`) ?? undefined,
    };
  };
  return fromStore(stored, shape, signingItemsMax);
}

const signingItemsMax = attemptsMax * writersMax * 2 * (writersMax + 3);

/** Encodes the newest checkpoint that a threshold key signed, for the store. */
export function encodeSignedCheckpoint(
  { size, message }: { readonly size: number; readonly message: Uint8Array },
  signature: Uint8Array,
): Uint8Array {
  return encode([size, message, signature]);
}

/** Reads {@link encodeSignedCheckpoint}. */
export function decodeSignedCheckpoint(stored: Uint8Array): {
  readonly size: number;
  readonly message: Uint8Array;
  readonly signature: Uint8Array;
} {
  return fromStore(stored, (value, what) => {
    const [size, message, signature] = fields(3)(value, what);
    return {
      size: natural()(size, `${what}.size`),
      message: bytes(limits.messageBytesMax)(message, `${what}.message`),
      signature: exactBytes(64)(signature, `${what}.signature`),
    };
  });
}
