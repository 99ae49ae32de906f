import type { Verdict } from "../../src/core/accountability/index.ts";
import type { Author, Digest, Prng } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import type { AcceptedBatch, Certificate, Segment } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import type { Appended, DueRecord, MirrorEvent } from "../../src/core/mirror/index.ts";
import type { HostRecovery, WriterHost } from "../../src/core/replica/index.ts";
import type { CommitteeCheck } from "../kernel/checks.ts";
import type { Signatures } from "../kernel/crypto.ts";
import type { SimHttp } from "../kernel/http.ts";
import type { SimNetwork } from "../kernel/network.ts";
import type { Scheduler } from "../kernel/scheduler.ts";
import type { Outgoing } from "./outgoing.ts";
import type { Plan } from "./plan.ts";

/** What the checks need to know about a host. */
export interface HostInfo {
  readonly id: string;
  readonly isHonest: boolean;
  /** Increases at every start and every crash. */
  readonly incarnation: number;
}

export interface WriterInfo extends HostInfo {
  readonly author: Author;
  readonly machine: Pick<WriterHost, "recent" | "vitals"> | undefined;
  /** The newest checkpoint that it can prove to be certified. */
  readonly head: { readonly due: Pick<DueRecord, "size">; readonly note: string } | undefined;
}

/** An event for human readers: in timelines, and in the output of `smalti simulate`. */
export interface SimEvent {
  readonly atMs: number;
  readonly kind: "up" | "down" | "commit" | "trouble" | "evidence" | "published" | "opinion";
  /** Undefined if it concerns all hosts. */
  readonly host: string | undefined;
  readonly text: string;
}

/** Proven misbehaviour, as a host finds it or as an ordered conviction states it. */
export type ProvenOffence = Pick<Verdict, "author" | "offence" | "detail">;

/** Events that hosts report to the checks. */
export interface HostObserver {
  fail(check: CommitteeCheck, detail: string): void;
  accepted(host: HostInfo, batch: AcceptedBatch): void;
  executed(
    host: HostInfo,
    batch: AcceptedBatch,
    position: {
      readonly firstMessage: number;
      readonly appends: readonly (Appended | undefined)[];
    },
  ): void;
  certified(host: HostInfo, due: DueRecord, note: string): void;
  height(host: HostInfo, record: Extract<MirrorEvent, { type: "height" }>["record"]): void;
  finished(host: HostInfo, event: Extract<MirrorEvent, { type: "finished" }>): void;
  found(host: HostInfo, evidence: Verdict): void;
  convicted(host: HostInfo, evidence: ProvenOffence): void;
  disconnected(host: HostInfo, peer: Author, code: string): void;
  submitted(host: HostInfo, segment: Segment, ticket: number): void;
  sent(host: WriterInfo, frame: Uint8Array): void;
  certificate(host: HostInfo, certificate: Certificate): void;
  recovered(host: WriterInfo, recovery: HostRecovery): void;
  halted(host: HostInfo, error: unknown): void;
}

/** The world as its hosts and adversaries see it. */
export interface WorldContext {
  readonly plan: Plan;
  readonly random: Prng;
  readonly scheduler: Scheduler;
  readonly signatures: Signatures;
  readonly network: Network;
  readonly links: SimNetwork;
  readonly http: SimHttp;
  readonly check: HostObserver;
  readonly writers: readonly WriterInfo[];
  /** POSIX time at which the world begins, milliseconds. */
  readonly epochMs: number;
  /** Client message → writer that received it. Empty for messages with sequence numbers, which go to all writers. */
  readonly submitted: ReadonlyMap<string, string>;
  isByzantine(author: Author): boolean;
  mayRepeat(text: string): boolean;
  hadDiskFault(host: HostInfo): boolean;
  mayForget(host: HostInfo): boolean;
  /** A host reports the outcome of an update. */
  onFinished(host: HostInfo, event: Extract<MirrorEvent, { type: "finished" }>): void;
  /** A writer acknowledged a message to its client, with its index. */
  onAcknowledged(host: HostInfo, text: string): void;
  signersOf(author: Author): { readonly block: Signer; readonly cosign: Signer };
  /** Honest writers that see the second copies of twins. */
  readonly twinSide: Set<Author>;
  /**
   * More Byzantine writers than the commit rule tolerates: then the honest writers of the two sides are partitioned
   * too.
   */
  readonly isPartitioned: boolean;
  /** Called after each change of `twinSide`. */
  onSidesChanged(): void;
  /** Adds a second copy of a Byzantine writer, behind the same links. */
  addTwin(writer: WriterInfo): { outgoing: Outgoing };
  /** Counts a rare state that was reached (a "sometimes" assertion). The text is a key in the JSON output. */
  sometimes(state: string): void;
  /** Counts one misbehaviour of an adversary. The name is a key in the JSON output. */
  countMisbehaviour(name: string): void;
  note(kind: SimEvent["kind"], host: string | undefined, text: string): void;
  /** A host dropped an input, for the reason `code`. */
  reportDropped(host: HostInfo, code: string): void;
  syncMs(random: Prng): number;
  fetchContent(requester: HostInfo, digest: Digest): Promise<Uint8Array | undefined>;
  /** What adversaries see of a host: its round, its last commit, and the size of its log. */
  positionsOf(id: string): readonly number[];
  /** URLs of the readers that a host knows through gossip. */
  neighboursOf(host: HostInfo): readonly string[];
}
