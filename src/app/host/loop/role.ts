import type { Verdict } from "../../../core/accountability/index.ts";
import type { Fault, Result } from "../../../core/base/index.ts";
import type { MirrorState } from "../../../core/mirror/index.ts";
import type { SignedStatement } from "../../../core/opinion/index.ts";
import type { HostInput, PlanView, SplitRequest, WriterHost } from "../../../core/replica/index.ts";
import type { SplitPlan } from "../../../core/split/index.ts";

/** A host's part in the order, as its duties see it. */
export interface Role {
  /** The state after the last executed batch. */
  readonly state: MirrorState;
  /** Why it orders nothing for others now: NOT_A_WRITER, STOPPED, NOT_SIGNING or BUSY. */
  readonly whyNot: Fault | undefined;
  /** Has a signed record ordered, as a message of that kind. Faults: those of {@link whyNot}. */
  order(kind: number, record: Uint8Array): Result<void>;
}

/** A writer, as the duties see it that readers do not have. */
export interface WriterRole extends Role {
  readonly vitals: WriterHost["vitals"];
  /** Proofs of misbehaviour that are not ordered yet. */
  readonly found: readonly Verdict[];
  readonly plans: readonly PlanView[];
  /** Whether this host signed to join a group that splits off. It signs nothing of this group any more. */
  readonly hasLeft: boolean;
  push(input: HostInput): void;
  /** Pushes an input, and resolves once all that it wrote is durable. Fault: STOPPED. */
  pushDurably(input: HostInput): Promise<Result<void>>;
  /** Submits a record of this host itself, even while it takes nothing from others. */
  submit(kind: number, record: Uint8Array): void;
  /** Returns this host's current opinions, signed; none while it stops. */
  statements(): Promise<readonly SignedStatement[]>;
  /** Makes a plan to split. Faults: those of the plan; STOPPED. */
  proposeSplit(wish: SplitRequest): Promise<Result<SplitPlan>>;
}

/** A reader, as the duties see it that writers do not have. */
export interface ReaderRole extends Role {
  readonly lastCommit: number;
  /** Whether the next batches are no longer available: f+1 sources say so, and one of them is honest. */
  readonly isHistoryGone: boolean;
  /** Whether requests for news pause, because a snapshot may bring this host further. */
  isPaused: boolean;
  /** Why this release cannot follow the network any further; `undefined` while it can. */
  readonly upgradeRequired: Fault | undefined;
  /** Stops following until the program is upgraded. */
  requireUpgrade(fault: Fault): void;
}
