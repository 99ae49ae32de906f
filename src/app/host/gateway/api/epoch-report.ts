import type { Digest, PublicKey } from "../../../../core/base/index.ts";
import type { EpochConfiguration } from "../../../../core/committee/index.ts";

/** A change by administrators. */
interface ChangeRow {
  readonly id: Digest;
  /** A human-readable summary in one line. */
  readonly change: string;
}

/** A change that lacks signatures. */
interface ProposalRow extends ChangeRow {
  /** The change record as it is signed, base64. */
  readonly record: string;
  readonly signers: readonly PublicKey[];
  readonly missing: number;
  /** When it expires, POSIX milliseconds in order time. */
  readonly untilMs: number;
}

/** A change that takes effect at the end of the epoch. */
interface PlannedRow extends ChangeRow {
  /** Whether it would wait for a later epoch, if this one ended now. */
  readonly waits?: boolean | undefined;
  /** Why it is impossible now. */
  readonly impossible?: string | undefined;
}

/** The current epoch of a host, and what is known of the next one. */
export interface EpochReport {
  readonly version: 1;
  readonly host: string;
  readonly network: Digest;
  readonly configuration: EpochConfiguration;
  /** When the epoch began, POSIX milliseconds in order time, and the size of the transparency log then, in leaves. */
  readonly sinceMs: number;
  readonly sinceSize: number;
  /** The current order time, POSIX milliseconds. */
  readonly nowMs: number;
  readonly planned: readonly PlannedRow[];
  readonly proposals: readonly ProposalRow[];
  /** The configuration that would follow if the epoch ended now, or why there is none. */
  readonly next: { readonly configuration: EpochConfiguration } | { readonly fault: string };
  /** Hosts that are to join. The next epoch takes those that are ready. */
  readonly joining: readonly {
    readonly name: string;
    readonly key: PublicKey;
    readonly isReady: boolean;
  }[];
  /** Convicted writers that stay, because the committee would tolerate fewer faults without them. */
  readonly convictedKept: readonly PublicKey[];
  readonly isEnding: boolean;
  /** Releases before 0.3.0 report none: they support version 1 only. */
  readonly protocol?: ProtocolStatus;
  /** Writers that announced keys for the next epoch, and writers that erased their keys of the last one. */
  readonly announced: readonly PublicKey[];
  readonly erased: readonly PublicKey[];
  /** Risks of correlated failure, one sentence each. */
  readonly warnings: readonly string[];
}

/** The protocol versions of a network and of one host. */
export interface ProtocolStatus {
  /** The version of the current epoch. */
  readonly version: number;
  /** The newest version that the host's release can execute. */
  readonly supported: number;
  /** The version of the next epoch, if an upgrade is planned. */
  readonly planned?: number | undefined;
}
