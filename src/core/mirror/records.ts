import { assert, type Digest, fromHex, Height, limits, PublicKey, toHex } from "../base/index.ts";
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
} from "../codec/index.ts";
import { type OutcomeCode, outcomeCodes } from "./leaves.ts";

/** A height, as the state store keeps it. */
export interface HeightRecord {
  readonly height: Height;
  readonly trees: Digest | undefined;
  readonly policy: Digest;
  readonly tsMs: number;
  /** Index of its state leaf in the log. */
  readonly leaf: number;
  /** The id of the update or policy change that created it. */
  readonly by: Digest;
  /** The tree it changed, or "" for a policy change or a takedown notice. */
  readonly tree: string;
  /** The change list, for updates. */
  readonly changes: Digest | undefined;
  /** Bytes of the change list. */
  readonly changesBytes: number;
}

export function encodeHeightRecord(record: HeightRecord): Uint8Array {
  const isUpdate = record.changes !== undefined;
  assert(record.height > 0, "the empty state has no record");
  assert(isUpdate === (record.tree !== ""), "only updates change a tree");
  assert(isUpdate === record.changesBytes > 0, "only updates have a change list");
  assert(record.tree.length <= limits.treeNameBytesMax, "the decoder accepts the tree's name");
  return encode([
    record.height,
    record.trees === undefined ? null : fromHex(record.trees),
    fromHex(record.policy),
    record.tsMs,
    record.leaf,
    fromHex(record.by),
    record.tree,
    record.changes === undefined ? null : fromHex(record.changes),
    record.changesBytes,
  ]);
}

const heightShape: Shape<HeightRecord> = (value, what) => {
  const [height, trees, policy, tsMs, leaf, by, tree, ...more] = fields(9)(value, what);
  const [changes, changesBytes] = more;
  return {
    height: Height(natural()(height, `${what}.height`)),
    trees: optional(digest)(trees, `${what}.trees`) ?? undefined,
    policy: digest(policy, `${what}.policy`),
    tsMs: natural()(tsMs, `${what}.tsMs`),
    leaf: natural()(leaf, `${what}.leaf`),
    by: digest(by, `${what}.by`),
    tree: text(limits.treeNameBytesMax)(tree, `${what}.tree`),
    changes: optional(digest)(changes, `${what}.changes`) ?? undefined,
    changesBytes: natural()(changesBytes, `${what}.changesBytes`),
  };
};

/** Reads the record of a height. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeHeightRecord(encoded: Uint8Array): ReturnType<typeof read<HeightRecord>> {
  return read(encoded, heightShape, "height record");
}

/** The stored outcome of a signed record. It makes a resubmission of the record have no effect. */
export interface OutcomeRecord {
  readonly outcome: OutcomeCode;
  readonly height: Height;
  /** Index of its leaf in the log. */
  readonly leaf: number;
  readonly conflicts: readonly string[];
  /** The record as it was signed. */
  readonly wire: Uint8Array;
  /** The builders of a published update, if it needed several. The leaf before `leaf` certifies them. */
  readonly builders?: readonly PublicKey[];
  /** Set from protocol version 5 on for an update whose change list execution has never read. */
  readonly isListUnread?: true;
}

/** Longest signed record, in bytes. */
const wireBytesMax = 65_536;
assert(limits.messageBytesMax <= wireBytesMax, "every ordered message can be stored");

export function encodeOutcome(record: OutcomeRecord): Uint8Array {
  const isPublished = record.outcome === "published";
  assert(isPublished || record.height === 0, "only a published change creates a height");
  assert(!isPublished || !record.isListUnread, "a published list was read");
  assert(record.conflicts.length <= limits.conflictPathsMax, "a record names few conflicts");
  assert(record.wire.length <= wireBytesMax, "the decoder accepts the signed record");
  return encode([
    outcomeCodes.indexOf(record.outcome),
    record.height,
    record.leaf,
    record.conflicts,
    record.wire,
    ...(record.builders === undefined ? [] : [record.builders.map(fromHex)]),
    ...(record.isListUnread ? [null] : []),
  ]);
}

const outcomeShape: Shape<OutcomeRecord> = (value, what) => {
  const [code, height, leaf, conflicts, wire, builders] = fields(5, 1)(value, what);
  const outcome = outcomeCodes[natural()(code, `${what}.outcome`)];
  require(outcome !== undefined, `${what}.outcome is known`);
  return {
    outcome,
    height: Height(natural()(height, `${what}.height`)),
    leaf: natural()(leaf, `${what}.leaf`),
    conflicts: list(text(4096), 100)(conflicts, `${what}.conflicts`),
    wire: bytes(wireBytesMax)(wire, `${what}.wire`),
    // Only a published update has builders, so null in their place marks an unread list.
    ...(builders === null && { isListUnread: true }),
    ...(builders !== undefined &&
      builders !== null && {
        builders: list(publicKey, limits.approversMax)(builders, `${what}.builders`),
      }),
  };
};

/** Reads an outcome. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeOutcome(encoded: Uint8Array): ReturnType<typeof read<OutcomeRecord>> {
  return read(encoded, outcomeShape, "outcome");
}

/**
 * A checkpoint that is due: the size and root of the transparency log, and the newest height and commit that it covers.
 */
export interface DueRecord {
  readonly size: number;
  readonly root: Uint8Array;
  readonly height: Height;
  readonly commit: number;
}

export function encodeDue(due: DueRecord): Uint8Array {
  assert(due.size > 0, "a log that is certified has leaves");
  assert(due.root.length === 32, "the root of a log is a SHA-256 digest");
  return encode([due.size, due.root, due.height, due.commit]);
}

const dueShape: Shape<DueRecord> = (value, what) => {
  const [size, root, height, commit] = fields(4)(value, what);
  return {
    size: natural()(size, `${what}.size`),
    root: bytes(32)(root, `${what}.root`),
    height: Height(natural()(height, `${what}.height`)),
    commit: natural()(commit, `${what}.commit`),
  };
};

/** Reads a checkpoint that is due. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeDue(encoded: Uint8Array): ReturnType<typeof read<DueRecord>> {
  return read(encoded, dueShape, "due checkpoint");
}

/** The convictions of a host, as the state store keeps them. */
export interface ConvictionRecord {
  /** Offences proven since the last pardon; 0 after one. */
  readonly count: number;
  /** Identity of the last proof, and the index of its leaf in the log. */
  readonly evidence: Digest;
  readonly leaf: number;
  /** The code of the kind of misbehaviour. */
  readonly misbehaviourCode: number;
  /** Order time, milliseconds. */
  readonly tsMs: number;
  /** The reason of the last pardon; empty while the conviction counts. */
  readonly pardon: string;
}

export function encodeConviction(record: ConvictionRecord): Uint8Array {
  const { count, evidence, leaf, misbehaviourCode, tsMs, pardon } = record;
  assert((count === 0) === (pardon !== ""), "a pardon clears the count of offences");
  assert(count <= limits.evidencePerHostMax, "the proofs against a host are bounded");
  assert(pardon.length <= limits.reasonBytesMax, "the decoder accepts the reason of a pardon");
  return encode([count, fromHex(evidence), leaf, misbehaviourCode, tsMs, pardon]);
}

const convictionShape: Shape<ConvictionRecord> = (value, what) => {
  const [count, evidence, leaf, misbehaviourCode, tsMs, pardon] = fields(6)(value, what);
  return {
    count: natural()(count, `${what}.count`),
    evidence: digest(evidence, `${what}.evidence`),
    leaf: natural()(leaf, `${what}.leaf`),
    misbehaviourCode: natural(255)(misbehaviourCode, `${what}.misbehaviourCode`),
    tsMs: natural()(tsMs, `${what}.tsMs`),
    pardon: text(limits.reasonBytesMax)(pardon, `${what}.pardon`),
  };
};

/** Reads the convictions of a host. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeConviction(encoded: Uint8Array): ReturnType<typeof read<ConvictionRecord>> {
  return read(encoded, convictionShape, "conviction");
}

/** A proof against a host that is not a writer, as kept in one of the slots of the writer that reported it. */
export interface ReaderProof {
  readonly culprit: PublicKey;
  /** Identity of the evidence. */
  readonly id: Digest;
  /** The store key that marks the offence as proven. */
  readonly offence: string;
}

export function encodeReaderProof({ culprit, id, offence }: ReaderProof): Uint8Array {
  assert(offence.length <= 128, "a key of the store is short");
  return encode([fromHex(culprit), fromHex(id), offence]);
}

const readerProofShape: Shape<ReaderProof> = (value, what) => {
  const [culprit, id, offence] = fields(3)(value, what);
  return {
    culprit: PublicKey(toHex(exactBytes(32)(culprit, `${what}.culprit`))),
    id: digest(id, `${what}.id`),
    offence: text(128)(offence, `${what}.offence`),
  };
};

export function decodeReaderProof(encoded: Uint8Array): ReturnType<typeof read<ReaderProof>> {
  return read(encoded, readerProofShape, "proof against a reader");
}
