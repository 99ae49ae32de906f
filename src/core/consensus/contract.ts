import type { Author, Result, Step } from "../base/index.ts";
import type { Value } from "../codec/index.ts";
import type { AcceptedBatch, BatchRange, Submission } from "./batch.ts";
import type { Misbehaviour } from "./misbehaviour.ts";
import type { Certificate, LogRecord, RecordName } from "./record.ts";

/**
 * Back-pressure from execution that lags far behind the order. With `slow`, it waits for other hosts, so ordering must
 * not stop. With `paused`, this host is busy executing, which ends by itself.
 */
export type Pace = "full" | "slow" | "paused";

/** A request to `peer`, begun `tookMs` ago, has brought no batches: it failed, or the response was empty or invalid. */
export interface NoRange {
  readonly peer: Author;
  readonly tookMs: number;
}

/** Inputs of a consensus algorithm, from its host. */
export type ConsensusInput =
  /** Once, after construction: the algorithm decides what the recovered records allow. */
  | { readonly type: "start" }
  /** A link to another writer is up. The algorithm responds with its handshake message. */
  | { readonly type: "peer-up"; readonly peer: Author }
  | { readonly type: "peer-down"; readonly peer: Author }
  /** The host closes the link, since the peer sent too many invalid messages. */
  | { readonly type: "peer-refused"; readonly peer: Author }
  /**
   * A frame for which {@link Consensus.isMessage} holds. With `isRelayed`, `peer` is its origin and another peer
   * relayed it, so it may arrive after later messages from `peer`.
   */
  | {
      readonly type: "message";
      readonly peer: Author;
      readonly frame: Uint8Array;
      readonly isRelayed?: boolean;
    }
  /** All other writers that have a link to this host and have completed the handshake. */
  | { readonly type: "reachable"; readonly authors: ReadonlySet<Author> }
  /** Payload of this host. `ticket` comes back with the batch that orders it. */
  | ({ readonly type: "submit" } & Submission)
  /**
   * This host's opinion of the others: `shunned` are not worth waiting for, the most likely failed first; `corrupt` are
   * proven to be Byzantine. It never affects the order.
   */
  | {
      readonly type: "standing";
      readonly shunned: readonly Author[];
      readonly corrupt: ReadonlySet<Author>;
    }
  | {
      readonly type: "throttle";
      readonly pace: Pace;
      /** Whether earlier submissions of this host wait for execution, so that further ones should not be ordered yet. */
      readonly isBacklogged?: boolean;
    }
  /** This host joined a group that splits off. It never signs anything for the current group again. */
  | { readonly type: "leave" }
  | { readonly type: "tick" };

/** What must be durable before any effect is performed. */
export type ConsensusRecord =
  | { readonly type: "log"; readonly record: LogRecord }
  /**
   * The last-signed record: the position at which this host is about to sign. It only grows, and the host never signs
   * below it again, whatever else it loses.
   */
  | { readonly type: "guard"; readonly place: number };

/** Effects that the host performs for an algorithm. */
export type ConsensusEffect =
  | { readonly type: "accept"; readonly batch: AcceptedBatch }
  | { readonly type: "certificate"; readonly certificate: Certificate }
  | { readonly type: "misbehaviour"; readonly proof: Misbehaviour }
  | { readonly type: "send"; readonly peer: Author; readonly frame: Uint8Array }
  /** Goes to every peer that has completed the handshake. Other peers may relay a large frame. */
  | { readonly type: "broadcast"; readonly frame: Uint8Array; readonly except?: readonly Author[] }
  /** Sends the peer those of the named records that are in the write-ahead log ({@link Protocol.recordsFrame}). */
  | {
      readonly type: "serve-records";
      readonly peer: Author;
      readonly names: readonly RecordName[];
    }
  /** Sends the peer the certified batches after `after` ({@link Protocol.rangeFrame}). Releases up to 0.4.0 ask so. */
  | { readonly type: "serve-range"; readonly peer: Author; readonly after: number }
  /** Others seem to have later batches. The host then asks for them earlier than it would anyway. */
  | { readonly type: "lag" }
  /** The peer has completed the handshake, and receives broadcasts from now on. */
  | { readonly type: "greeted"; readonly peer: Author }
  /** A message from the peer shows that it is alive. */
  | { readonly type: "heard"; readonly peer: Author }
  /** A writer provably took part in a round. */
  | { readonly type: "took-part"; readonly author: Author; readonly round: number }
  /** The peer broke the protocol. The host closes the link after a limited number of faults. */
  | {
      readonly type: "fault";
      readonly peer: Author;
      readonly code: string;
      readonly detail: string;
    }
  | { readonly type: "disconnect"; readonly peer: Author; readonly code: string }
  | { readonly type: "dropped"; readonly code: string; readonly peer: Author }
  /** More than f writers are Byzantine. The host stops, keeps all data and alerts the operator. */
  | { readonly type: "violation"; readonly detail: string }
  | { readonly type: "wake"; readonly atMs: number };

/** Records and effects of one input. */
export type ConsensusStep = Step<ConsensusRecord, ConsensusEffect>;

/** State of a writer's consensus, for status pages and metrics. */
export interface ConsensusVitals {
  readonly round: number;
  readonly lastCommit: number;
  /** Index of the last batch that at least one honest writer is known to have reached. */
  readonly quorumCommit: number;
  readonly isSigning: boolean;
  /** The writer has just started, and f+1 peers report an order far ahead. It signs nothing until it has caught up. */
  readonly isPaused: boolean;
  /** Set during crash recovery: the responses that this writer has, and needs, from peers about what it had signed. */
  readonly returning: { readonly answers: number; readonly needed: number } | undefined;
  readonly pendingBytes: number;
  /** Metrics that only this algorithm has, by name. */
  readonly own: Readonly<Record<string, number>>;
  /** Current size and limit (`most`) of each collection that peers can fill. */
  readonly bounds: Readonly<Record<string, { readonly size: number; readonly most: number }>>;
}

/**
 * One writer's instance of a consensus algorithm: a synchronous state machine. Of the batches accepted by two correct
 * hosts, one sequence is always a prefix of the other, whatever the network does. Its messages, records and proofs are
 * opaque to the host.
 */
export interface Consensus {
  step(input: ConsensusInput, nowMs: number): ConsensusStep;
  /**
   * Polled after every input to any component of the host. Requests missing data, and does whatever has become safe.
   */
  look(nowMs: number): ConsensusStep;
  /**
   * Verifies a range that the host has fetched, and accepts its new batches. A fault blames the source, as in
   * `Protocol.verifyRange`. An algorithm without this method must catch up over its links.
   */
  stepRange?(range: BatchRange, nowMs: number): Result<ConsensusStep>;
  /** The host has asked a writer for a range in vain. It keeps asking all writers in turn for as long as it lags. */
  onNoRange?(attempt: NoRange, nowMs: number): void;
  /** Whether a frame from a peer belongs to this algorithm. */
  isMessage(frame: Uint8Array): boolean;
  readonly progress: {
    /** Every writer is expected to have taken part in the rounds before this one. */
    readonly round: number;
    /** Index of the last batch. */
    readonly lastCommit: number;
    /** Whether payload is waiting to be ordered. */
    readonly isWanted: boolean;
  };
  /** False while the disk may be an older copy, so that this host may have seen newer batches than it stores. */
  readonly isCurrent: boolean;
  /** Records at or below this position are not needed after a restart. */
  readonly horizon: number;
  /** Returns the bytes of a record that is still in memory, which saves reading the write-ahead log. */
  recent(name: RecordName): Uint8Array | undefined;
  /** The newest records in the form of `Protocol.outlineOf`, including those that no batch orders yet. */
  newest?(): Value;
  readonly vitals: ConsensusVitals;
}
