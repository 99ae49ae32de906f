import type { Author, Digest, Round } from "../base/index.ts";
import type { AcceptedBatch, Pace, Submission } from "../consensus/index.ts";
import type { Ref, SignedHeader, VerifiedBlock } from "./block.ts";
import type { Commit } from "./commit.ts";
import type { CertifiedRange } from "./commit-range.ts";

/** Inputs of the state machine. */
export type DagInput =
  /** Sent once, after construction: decides the slots that the recovered blocks decide. */
  | { readonly type: "start" }
  /** A verified block: `pushed` by its author, or `fetched` because this host requested its ref. */
  | {
      readonly type: "block";
      readonly block: VerifiedBlock;
      readonly from: Author;
      readonly delivery: "pushed" | "fetched";
    }
  /** A verified range of commits from state transfer, with its certificate. */
  | ({ readonly type: "certified" } & CertifiedRange)
  /** Payload of this host. The segment fits a payload. The batch that orders it returns `ticket`. */
  | ({ readonly type: "submit" } & Submission)
  /** The writers to which this host has links, itself excluded. */
  | { readonly type: "reachable"; readonly authors: ReadonlySet<Author> }
  /**
   * Local opinions, which never affect the order: writers not to wait for (`shunned`, the likeliest failed first) and
   * writers proven to be Byzantine (`corrupt`).
   */
  | {
      readonly type: "standing";
      readonly shunned: readonly Author[];
      readonly corrupt: ReadonlySet<Author>;
    }
  | { readonly type: "throttle"; readonly pace: Pace }
  /** Signing is safe from this round on (`dag.md` §12). */
  | { readonly type: "resume"; readonly minRound: number }
  /** This host must not sign: it left the group, or a peer has a block of it that it forgot (`dag.md` §12). */
  | { readonly type: "suspend" }
  /**
   * Whether signing is paused. If peers claim to be far ahead, the disk of this host may be an old copy, and they may
   * have forgotten what it signed since. It signs nothing until it has caught up and knows.
   */
  | { readonly type: "pause"; readonly isPaused: boolean }
  /** Blocks that a peer advertises. The state machine requests those that it lacks. */
  | { readonly type: "inventory"; readonly refs: readonly Ref[]; readonly from: Author }
  /** A recovering writer has payload and requests one more round, so that it may sign again. */
  | { readonly type: "nudge" }
  | { readonly type: "tick" };

/** Why the state machine dropped a block; counted per code. */
export type DropCode =
  | "BELOW_HORIZON"
  | "DUPLICATE"
  | "FAR_FUTURE"
  | "TWIN_PUSHED"
  /** Its author's previous block is a refused twin, or descends from one. */
  | "ON_REFUSED"
  | "COMMIT_LAG";

/** Actions that the state machine requests, in order. */
export type DagEffect =
  /** Like `persist-commit` and `guard`, must be durable before any later effect of another kind is performed. */
  | { readonly type: "persist-block"; readonly block: VerifiedBlock }
  | {
      readonly type: "persist-commit";
      readonly commit: Commit;
      readonly bytes: Uint8Array;
    }
  | { readonly type: "guard"; readonly round: Round; readonly digest: Digest }
  /** A new block of this host, for every peer. */
  | { readonly type: "broadcast"; readonly block: VerifiedBlock }
  /** Blocks that this host lacks and that `from` referenced or advertised. */
  | { readonly type: "missing"; readonly refs: readonly Ref[]; readonly from: Author }
  | { readonly type: "accept"; readonly batch: AcceptedBatch }
  /** Two blocks of one writer in one slot. */
  | {
      readonly type: "equivocation";
      readonly first: SignedHeader;
      readonly second: SignedHeader;
      readonly author: Author;
      readonly round: Round;
    }
  /** More than f writers are Byzantine: stop, keep all data, and alert the operator. */
  | { readonly type: "violation"; readonly detail: string }
  /** A block arrived that this host signed and does not remember. It signs nothing until `resume`. */
  | { readonly type: "amnesia"; readonly round: number }
  /** This host has payload and may not sign in the current round, so the others should start another one. */
  | { readonly type: "needs-round" }
  | { readonly type: "wake"; readonly atMs: number }
  | { readonly type: "dropped"; readonly code: DropCode; readonly from: Author };

/** Sizes of the bounded collections, for metrics and for tests of the limits. */
export interface DagSizes {
  readonly graph: number;
  readonly suspended: number;
  /** Fill level of the suspended blocks' fullest quota, 0 to 1. */
  readonly fullness: number;
  readonly pendingBytes: number;
  readonly votes: number;
}
