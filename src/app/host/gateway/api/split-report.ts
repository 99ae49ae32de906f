import type { GroupRow } from "../../../../core/split/index.ts";

/** A plan to split, and the members that agreed to it. */
export interface PlanRow {
  readonly id: string;
  /** Size of the log, in leaves, at which both groups would begin, and the height there. */
  readonly size: number;
  readonly height: number;
  readonly sides: readonly (readonly string[])[];
  /** Identities of the two groups. */
  readonly groups: readonly string[];
  readonly joining: readonly string[];
  readonly signed: readonly string[];
  readonly founded: readonly string[];
  /** The plan itself in base64, to be carried to hosts that cannot be reached. */
  readonly wire: string;
}

/** What a host knows of splits: `/.smalti/splits.json`. */
export interface SplitsReport {
  readonly version: 1;
  readonly host: string;
  readonly network: string;
  /** Groups whose history this one continues, oldest first, itself last. */
  readonly lineage: readonly string[];
  readonly plans: readonly PlanRow[];
  readonly groups: readonly GroupRow[];
}
