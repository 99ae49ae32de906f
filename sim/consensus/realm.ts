import type { Verdict } from "../../src/core/accountability/index.ts";
import type { Author, Digest, Prng } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import type { AcceptedBatch, Certificate } from "../../src/core/consensus/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import type { Appended, DueRecord, MirrorEvent } from "../../src/core/mirror/index.ts";
import type { HostRecovery } from "../../src/core/replica/index.ts";
import type { Signatures } from "../kernel/crypto.ts";
import type { SimNetwork } from "../kernel/network.ts";
import type { Scheduler } from "../kernel/scheduler.ts";
import type { Outgoing } from "./outgoing.ts";
import type { Plan } from "./plan.ts";

/** What the checks need to know about a host. */
export interface Named {
  readonly id: string;
  readonly isHonest: boolean;
  /** Increases at every start and every crash. */
  readonly life: number;
}

export interface NamedWriter extends Named {
  readonly author: Author;
  /** The newest checkpoint that it can prove to be certified. */
  readonly head: { readonly due: Pick<DueRecord, "size"> } | undefined;
}

/** An event for human readers: in timelines, and in the output of `smalti simulate`. */
export interface Note {
  readonly atMs: number;
  readonly kind: "up" | "down" | "commit" | "trouble" | "evidence" | "published" | "opinion";
  /** Undefined if it concerns all hosts. */
  readonly host: string | undefined;
  readonly text: string;
}

/** Proven misbehaviour, as a host finds it or as an ordered conviction states it. */
export type Proof = Pick<Verdict, "author" | "offence" | "detail">;

/** Events that hosts report to the checks. */
export interface Checks {
  accepted(host: Named, batch: AcceptedBatch): void;
  executed(
    host: Named,
    batch: AcceptedBatch,
    position: {
      readonly firstMessage: number;
      readonly appends: readonly (Appended | undefined)[];
    },
  ): void;
  certified(host: Named, due: DueRecord, note: string): void;
  height(host: Named, record: Extract<MirrorEvent, { type: "height" }>["record"]): void;
  finished(host: Named, event: Extract<MirrorEvent, { type: "finished" }>): void;
  found(host: Named, evidence: Verdict): void;
  convicted(host: Named, evidence: Proof): void;
  disconnected(host: Named, peer: Author, code: string): void;
  sent(host: NamedWriter, frame: Uint8Array): void;
  certificate(host: Named, certificate: Certificate): void;
  recovered(host: NamedWriter, recovery: HostRecovery): void;
  halted(host: Named, error: unknown): void;
}

/** The world as its hosts and adversaries see it. */
export interface Realm {
  readonly plan: Plan;
  readonly random: Prng;
  readonly scheduler: Scheduler;
  readonly signatures: Signatures;
  readonly network: Network;
  readonly links: SimNetwork;
  readonly check: Checks;
  readonly writers: readonly NamedWriter[];
  /** POSIX time at which the world begins, milliseconds. */
  readonly epochMs: number;
  /** Client message → writer that received it. Empty for messages with sequence numbers, which go to all writers. */
  readonly submitted: ReadonlyMap<string, string>;
  isByzantine(author: Author): boolean;
  mayRepeat(text: string): boolean;
  hadDiskFault(host: Named): boolean;
  mayForget(host: Named): boolean;
  /** A host reports the outcome of an update. */
  onFinished(host: Named, event: Extract<MirrorEvent, { type: "finished" }>): void;
  /** A writer acknowledged a message to its client, with its index. */
  onAcknowledged(host: Named, text: string): void;
  signersOf(author: Author): { readonly block: Signer; readonly cosign: Signer };
  /** Honest writers that see the second copies of twins. */
  readonly far: Set<Author>;
  /**
   * More Byzantine writers than the commit rule tolerates: then the honest writers of the two sides are partitioned
   * too.
   */
  readonly isDivided: boolean;
  /** Called after each change of `twinSide`. */
  divided(): void;
  /** Adds a second copy of a Byzantine writer, behind the same links. */
  addTwin(writer: NamedWriter): { outgoing: Outgoing };
  /** Counts a rare state that was reached (a "sometimes" assertion). The text is a key in the JSON output. */
  sometimes(state: string): void;
  /** Counts one misbehaviour of an adversary. The name is a key in the JSON output. */
  misdeed(name: string): void;
  note(kind: Note["kind"], host: string | undefined, text: string): void;
  /** A host dropped an input, for the reason `code`. */
  droppedAt(host: Named, code: string): void;
  syncMs(random: Prng): number;
  content(requester: Named, digest: Digest): Promise<Uint8Array | undefined>;
  news(requester: Named, after: number, size: number): Promise<Uint8Array | undefined>;
}
