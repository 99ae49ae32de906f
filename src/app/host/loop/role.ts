import type { Verdict } from "../../../core/accountability/index.ts";
import type { Fault, Result } from "../../../core/base/index.ts";
import type { MirrorState } from "../../../core/mirror/index.ts";
import type { SignedStatement } from "../../../core/opinion/index.ts";
import type { HostInput, PlanView, SplitRequest, WriterHost } from "../../../core/replica/index.ts";
import type { SplitPlan } from "../../../core/split/index.ts";

/** What a host's services see of its role (writer or reader) in consensus. */
export interface Role {
  /** The state after the last executed batch. */
  readonly state: MirrorState;
  /** Why this host cannot submit messages to consensus now: NOT_A_WRITER, STOPPED, NOT_SIGNING or BUSY. */
  readonly submitFault: Fault | undefined;
  /** Submits a signed record to consensus as a message of the given kind. Error codes: those of {@link submitFault}. */
  order(kind: number, record: Uint8Array): Result<void>;
}

/** The interface for services that run only on writers. */
export interface WriterRole extends Role {
  readonly vitals: WriterHost["vitals"];
  /** Proofs of misbehaviour that are not ordered yet. */
  readonly pendingEvidence: readonly Verdict[];
  /** Whether a proof against a non-writer would be useful, and is neither pending nor ordered. */
  lacksEvidence(verdict: Verdict): boolean;
  readonly plans: readonly PlanView[];
  /**
   * Whether this host has signed to join a group that is splitting off. If so, it signs nothing more for this group.
   */
  readonly hasLeft: boolean;
  push(input: HostInput): void;
  /** Pushes an input, and resolves once the records that it produced are durable. Error code: STOPPED. */
  pushDurably(input: HostInput): Promise<Result<void>>;
  /** Submits one of this host's own records, even while it accepts none from others. */
  submit(kind: number, record: Uint8Array): void;
  /** Returns this host's current opinions, signed; none while it is stopping. */
  statements(): Promise<readonly SignedStatement[]>;
  /** Creates a plan to split the group. Error codes: those of the plan; STOPPED. */
  proposeSplit(request: SplitRequest): Promise<Result<SplitPlan>>;
}
