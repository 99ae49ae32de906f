import type { Verdict } from "../accountability/index.ts";
import type { Author, Digest, Fault, LinkId, Result, Step } from "../base/index.ts";
import type {
  AcceptedBatch,
  BatchRange,
  Certificate,
  ConsensusRecord,
  ConsensusVitals,
  NoRange,
  RecordName,
  Segment,
} from "../consensus/index.ts";
import type { Appended, ChangesRef, DueRecord, MirrorEvent, Writes } from "../mirror/index.ts";
import type { Opinion, SignedStatement } from "../opinion/index.ts";
import type { SplitPlan } from "../split/index.ts";
import type { SplitRequest } from "./accountability.ts";
import type { CosignGuard } from "./cosigning.ts";
import type { OpinionView } from "./opinions.ts";
import type { JoinRecord } from "./splitting.ts";

/** An input of a writer's state machine. */
export type HostInput =
  | { readonly type: "start" }
  | { readonly type: "peer-up"; readonly peer: Author; readonly session: number }
  | { readonly type: "peer-down"; readonly peer: Author }
  | { readonly type: "message"; readonly peer: Author; readonly frame: Uint8Array }
  | { readonly type: "submit"; readonly ticket: number; readonly segment: Segment }
  /** This host stores every byte of these accepted updates durably. */
  | { readonly type: "held"; readonly updates: readonly Digest[] }
  /** From an untrusted source: certified batches, and perhaps a checkpoint note. The result is `commits-processed`. */
  | {
      readonly type: "commits";
      readonly source: string;
      readonly range: BatchRange;
      readonly note: string | undefined;
    }
  /** A request for batches to another writer has brought none. A follower ignores this. */
  | ({ readonly type: "no-range" } & NoRange)
  /** Batches read back from the log, after `batches-needed`. */
  | { readonly type: "batches"; readonly batches: readonly AcceptedBatch[] }
  /** A change list that execution waited for is stored, or a paused execution may continue. */
  | { readonly type: "changes-stored" }
  /** The operator's opinion on another writer, which overrides the detector's; `undefined` withdraws it. */
  | {
      readonly type: "operator-opinion";
      readonly about: Author;
      readonly opinion: Opinion | undefined;
    }
  /** A proof of misbehaviour that did not come from a peer. The caller has verified it. */
  | { readonly type: "evidence"; readonly wire: Uint8Array }
  /** A plan to split. The caller has verified it. */
  | { readonly type: "split-plan"; readonly wire: Uint8Array }
  /** The operator consents to a plan. */
  | { readonly type: "split-join"; readonly plan: Digest }
  /** Requests this host's signed opinions. The result is the effect `opinions-signed`. */
  | { readonly type: "sign-opinions" }
  /** The operator wants to split. The result is the effect `split-proposed`. */
  | ({ readonly type: "propose-split" } & SplitRequest)
  | { readonly type: "tick" };

/** An input of a follower's state machine. */
export type FollowerInput = Extract<
  HostInput,
  { type: "start" | "commits" | "no-range" | "batches" | "changes-stored" | "tick" }
>;

/** A record that must be durable before any effect of its step is performed. */
export type HostRecord =
  | ConsensusRecord
  | { readonly type: "guard-checkpoint"; readonly guard: CosignGuard }
  | { readonly type: "guard-split"; readonly record: JoinRecord };

/** What a state machine requires its host to do. Effects are performed in order. */
export type HostEffect =
  | { readonly type: "state"; readonly writes: Writes }
  /**
   * This host accepted a batch of the total order. A deferred batch is reported when it is read back, still in order.
   */
  | { readonly type: "accepted"; readonly batch: AcceptedBatch }
  /**
   * Requests the batches after `after` up to `until` from the write-ahead log, as the input `batches`. Execution left
   * them there because its queue was full while it waited for a change list.
   */
  | { readonly type: "batches-needed"; readonly after: number; readonly until: number }
  /** A batch was executed. `firstMessage` is the index of its first application message, if it has any. */
  | {
      readonly type: "executed";
      readonly commit: number;
      readonly firstMessage: number;
      readonly appends: readonly (Appended | undefined)[];
    }
  | { readonly type: "mirror"; readonly event: MirrorEvent }
  /** Names the list and its length, because no state does if one batch both orders and publishes the update. */
  | { readonly type: "changes-needed"; readonly changes: ChangesRef; readonly update: Digest }
  /** A source's response was processed. A fault blames the source; what preceded the fault was accepted. */
  | {
      readonly type: "commits-processed";
      readonly source: string;
      /** The number of batches that were new. */
      readonly accepted: number;
      readonly fault: Fault | undefined;
    }
  /** Other writers seem to have later batches. */
  | { readonly type: "lag" }
  /** Execution used up its time slice. Yield to other work, then step the state machine with `changes-here`. */
  | { readonly type: "execution-paused" }
  | { readonly type: "certified"; readonly due: DueRecord; readonly note: string }
  | { readonly type: "certificate"; readonly certificate: Certificate }
  | { readonly type: "send"; readonly link: LinkId; readonly frame: Uint8Array }
  /** Sends one frame to all writers that have completed the handshake. */
  | { readonly type: "broadcast"; readonly links: readonly LinkId[]; readonly frame: Uint8Array }
  /** Sends a peer those of the named records that the write-ahead log has. */
  | {
      readonly type: "serve-records";
      readonly link: LinkId;
      readonly names: readonly RecordName[];
    }
  /** Sends a peer the certified batches after `after` from the write-ahead log. */
  | { readonly type: "serve-range"; readonly link: LinkId; readonly after: number }
  /** A proof of misbehaviour that is new to this host and not ordered yet, found locally or received. */
  | { readonly type: "evidence"; readonly verdict: Verdict }
  /** This host changed its opinion on another writer. */
  | { readonly type: "opinion"; readonly view: OpinionView }
  /** This host's current opinions on other writers, signed. */
  | { readonly type: "opinions-signed"; readonly statements: readonly SignedStatement[] }
  | { readonly type: "split-proposed"; readonly plan: Result<SplitPlan> }
  /** A split founded a group: this host's new one (`isMine`), or the other one. */
  | { readonly type: "split"; readonly wire: Uint8Array; readonly isMine: boolean }
  /** The peer broke the protocol: close its link, and refuse it for a while. */
  | { readonly type: "disconnect"; readonly peer: Author; readonly code: string }
  | { readonly type: "dropped"; readonly code: string; readonly peer: Author | undefined }
  | { readonly type: "violation"; readonly detail: string }
  /**
   * Step the state machine again at this time. Every step repeats all its timers, so only the earliest need be kept.
   */
  | { readonly type: "wake"; readonly atMs: number };

/**
 * Whether an effect can wait for a later sync: it sends nothing, and its results are read from the store. An `accepted`
 * can if its batch is empty.
 */
export const canWait: Readonly<Record<HostEffect["type"], boolean>> = {
  state: true,
  accepted: false,
  "batches-needed": false,
  executed: true,
  mirror: false,
  "changes-needed": false,
  "commits-processed": false,
  lag: true,
  "execution-paused": false,
  certified: false,
  certificate: true,
  send: false,
  broadcast: false,
  "serve-records": false,
  "serve-range": false,
  evidence: false,
  opinion: false,
  "opinions-signed": false,
  "split-proposed": false,
  split: false,
  disconnect: false,
  dropped: false,
  violation: false,
  wake: true,
};

/** Effects that only a writer or only a reader performs. */
type RoleSpecificEffect =
  | "send"
  | "broadcast"
  | "serve-records"
  | "serve-range"
  | "batches-needed"
  | "opinions-signed"
  | "split-proposed"
  | "split"
  | "disconnect"
  | "lag"
  | "commits-processed";

/** Effects that writers and readers perform alike. */
export type SharedEffect = Exclude<HostEffect, { type: RoleSpecificEffect | "wake" | "violation" }>;

/** What a writer's state machine requires its host to do. */
export type WriterEffect = HostEffect;

/** The records and effects of one step of a writer. */
export type HostStep = Step<HostRecord, WriterEffect>;

/** Effects of writers only: a follower sends nothing to writers. */
type WriterOnly =
  | "send"
  | "broadcast"
  | "serve-records"
  | "serve-range"
  | "disconnect"
  | "lag"
  | "evidence"
  | "opinion"
  | "opinions-signed"
  | "split-proposed"
  | "split";

/** What a follower's state machine requires its host to do. */
export type FollowerEffect = Exclude<HostEffect, { type: WriterOnly }>;
export type FollowerStep = Step<HostRecord, FollowerEffect>;

/** The state of a writer, for status pages and metrics. */
export interface WriterVitals extends ConsensusVitals {
  /** Batches accepted and not executed yet. */
  readonly backlog: number;
  /** Writers that are linked and have completed the handshake. */
  readonly peers: readonly Author[];
  /** This host's current opinions on other writers; none on those that have not responded since it started. */
  readonly opinions: readonly OpinionView[];
}
