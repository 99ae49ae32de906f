import type { Author, Digest, PublicKey, Result, RuleContext } from "../base/index.ts";
import type { Shape, Value } from "../codec/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { AcceptedBatch, BatchPoint, BatchRange, Segment } from "./batch.ts";
import type { Consensus } from "./contract.ts";
import type { FaultBudget } from "./faults.ts";
import type { Finding, Misbehaviour, MisbehaviourKind } from "./misbehaviour.ts";
import type { Certificate, LoggedBatch, LogRecord } from "./record.ts";

/** What an algorithm knows about the committee that runs it. */
export interface Configuration {
  readonly group: Digest;
  readonly epoch: number;
  /** The key with which each writer signs for the algorithm, by author. */
  readonly keys: readonly PublicKey[];
  /** Order time before the first batch, milliseconds. */
  readonly startMs: number;
  /**
   * Number of batches in earlier epochs, and in the group that this one split from. This epoch continues from there.
   */
  readonly batchesBefore: number;
  /** Digest of the hop that opened the epoch. It tells two histories with one epoch number apart. */
  readonly opening?: Digest | undefined;
}

/** A consensus algorithm (BMS: a message acceptance algorithm), as a genesis names it. */
export interface Algorithm {
  readonly name: string;
  /** Every kind of misbehaviour of which its writers can be convicted. */
  readonly misbehaviours: readonly MisbehaviourKind[];
  /** Checks the parameters in a genesis. The algorithm defines the faults. */
  configure(parameters: unknown, budget: FaultBudget): Result<Configured>;
  /**
   * Configures the committee that is left after a split. Two or three writers cannot tolerate a Byzantine one: they
   * stop when one fails, and stay safe as long as all are honest.
   */
  configureFraction(budget: FaultBudget): Result<Configured>;
  /** Set if it stands for every algorithm that a program does not know. Returns the one with that name. */
  readonly withName?: (name: string) => Algorithm;
}

/** An algorithm with checked parameters. */
export interface Configured {
  readonly algorithm: Algorithm;
  /** The parameters as they appear in the genesis. */
  readonly parameters: unknown;
  /**
   * Fits the parameters to `n` writers and the largest f that they tolerate. Error codes: as {@link Algorithm.configure}.
   * With `mustStayLive`, the budget has no crash faults that could stop the order.
   */
  resize(
    n: number,
    options?: { readonly mustStayLive: boolean },
  ): Result<{ readonly budget: FaultBudget; readonly parameters: unknown }>;
  /** The part of the configuration that a network's identity covers. */
  readonly identity: readonly Value[];
  protocolOf(configuration: Configuration): Protocol;
}

/** Timing from a host's own settings. It never affects the order. */
export interface Pacing {
  /** Longest time that this writer waits for a leader, milliseconds. */
  readonly leaderTimeoutMs: number;
  /** Shortest time between two proposals of this writer, milliseconds. */
  readonly minRoundMs: number;
}

/**
 * Returns how long a referenced record may still be in transit through relays, milliseconds. `author`: the writer that
 * broadcast it, if the record's name reveals that.
 */
export type OnItsWay = (author?: Author) => number;

/** The dependencies and recovered state with which a writer starts. */
export interface ParticipantParts {
  readonly author: Author;
  /** Signs with the writer's key of this configuration. */
  readonly sign: (message: Uint8Array) => Uint8Array;
  readonly verifier: Verifier;
  readonly pacing: Pacing;
  /** Records of its write-ahead log, in the order in which they were written. */
  readonly records: readonly LogRecord[];
  /** Position of its last-signed record (`guard`); 0 at first. */
  readonly guard: number;
  /** False if guard and log may lack something that the writer signed. */
  readonly maySign: boolean;
  /** The writer joined a group that splits off. */
  readonly hasLeft: boolean;
  /** Seeds the choice of peers for requests. Safety does not depend on it. */
  readonly seed: number;
  /** 16 random bytes that no earlier process of this writer has had. Safety after a lost disk may depend on them. */
  readonly nonce?: Uint8Array;
  /** The protocol version of the epoch. Default: the newest. */
  readonly rules?: Pick<RuleContext, "protocol">;
  /**
   * Whether the time of a batch must be attested by honest writers after its messages existed. All writers of an epoch
   * must agree on this. An algorithm whose votes always do that ignores it.
   */
  readonly attestsTime?: boolean;
  /** Whether certificates may go into the write-ahead log. Release 0.3.0 cannot read such a log. */
  readonly logsCertificates?: boolean;
  /** Default: no frames are relayed. */
  readonly onItsWayMs?: OnItsWay;
  /** Estimates the signature checks that executing a payload may cost. Default: none. */
  readonly checksOf?: (segments: readonly Segment[]) => number;
}

/** A certified batch, with the records that store it. */
export interface CertifiedBatch {
  readonly batch: AcceptedBatch;
  readonly records: readonly LogRecord[];
}

/**
 * An algorithm among the writers of one configuration: everything about it that is the same on every host and at any
 * time. Code that stores, serves, follows or judges what writers accepted needs nothing else of the algorithm.
 */
export interface Protocol<Range = BatchRange, Proof extends Misbehaviour = Misbehaviour> {
  readonly configured: Configured;
  /** The digest that the first batch names as its predecessor. */
  readonly genesisDigest: Digest;
  participant(deps: ParticipantParts): Consensus;
  /** Replaces `frameBytesMax`, `peerQueueBytesMax` and `peerInboxBytesMax` on the links, if the algorithm needs less. */
  linkBytesMax?(rules: Pick<RuleContext, "protocol">): number | undefined;

  // ── the write-ahead log ──

  /** Reads a record of the log. Error codes: those of a damaged log. */
  readRecord(type: number, bytes: Uint8Array): Result<LogRecord>;
  /** The batch that `record` completes, from its parts in order. It has no tickets. */
  batchOf(record: LogRecord, parts: readonly LogRecord[]): AcceptedBatch;
  /** Whether a restart can do without this record once a batch has it as a part. If it is defined, `batchOf` accepts no parts too, and a restart needs other records only of the last 16 batches, and the last of each type. */
  isOnlyPart?(record: LogRecord): boolean;
  /** The payload in a record, which may still be ordered after a restart. A host keeps the content that it names. */
  payloadOf?(record: LogRecord): readonly Segment[];
  /** False if the guard is ahead of the log, which then lost something that the writer signed. */
  isVouchedFor(records: readonly LogRecord[], signer: { guard: number; self: Author }): boolean;
  /** Whether guard and log suffice after a storage error. Otherwise the writer then recovers as if it had lost them. */
  toleratesFailedWrites?(rules: Pick<RuleContext, "protocol">): boolean;

  // ── certified ranges: responses to followers and to lagging hosts ──

  /** `certificate`: undefined where the last batch needs none (see {@link verifyRange}). Error codes: unreadable records. */
  rangeOf(batches: readonly LoggedBatch[], certificate: Uint8Array | undefined): Result<Range>;
  /** Returns the newest certificate above `after` that the batches following it contain, if their records have any. */
  certificateIn?(batches: readonly LoggedBatch[], after: number): Certificate | undefined;
  rangeValue(range: Range): Value;
  readonly rangeShape: Shape<Range>;
  /** The data that explains the order of the batches, without their payload. Absent if the algorithm has none. */
  outlineOf?(range: Range): Value;
  isEmptyRange(range: Range): boolean;
  /**
   * Verifies the batches of a range that follow `after`: they form an unbroken chain, and at least one honest writer is
   * among those who endorsed its end. `until` is a batch that is known to be certified. Batches beyond it are ignored,
   * and a range that ends with it needs no endorsement. Empty if the range has nothing new. A fault blames the host
   * that sent the range.
   */
  verifyRange(
    range: Range,
    after: BatchPoint,
    options: { readonly verifier: Verifier; readonly until?: BatchPoint },
  ): Result<{
    readonly batches: readonly CertifiedBatch[];
    readonly certificate: Certificate | undefined;
  }>;

  // ── responses to peers' requests ──

  recordsFrame(records: readonly Uint8Array[]): Uint8Array;
  rangeFrame(range: Range): Uint8Array;

  // ── misbehaviour ──

  /** Verifies a proof of misbehaviour. Pure: every host gets the same result, offline. Error codes: NOT_PROVEN. */
  judge(proof: Proof, verifier: Verifier): Result<Finding>;
}
