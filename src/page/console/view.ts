import type { HealthFinding } from "../../app/shared/health/index.ts";
import type { Trust, VerifiedHead } from "../../core/proof/index.ts";

/**
 * The state of a host:
 * - "open": it is being queried, or could not be checked;
 * - "right": it serves the newest height;
 * - "late": it is behind;
 * - "silent": it did not respond;
 * - "wrong": this page has proof that it misbehaved.
 */
export type HostState = "open" | "right" | "late" | "silent" | "wrong";

/** A host as this page found it. */
export interface HostView {
  readonly name: string;
  readonly url: string;
  readonly isWriter: boolean;
  readonly state: HostState;
  /** A short label beside the tile. */
  readonly label: string;
  /** The explanation that follows the name of a host that is not "right"; empty otherwise. */
  readonly reason: string;
  /** The evidence of its misbehaviour. */
  readonly proof?: Proof;
}

/** Evidence that this page has verified itself. */
export interface Proof {
  readonly detail: string;
  readonly kind: string;
  readonly bytes: number;
  /** Where it can be saved. */
  readonly url: string;
}

/** The whole network as this page found it. */
export interface NetworkView {
  readonly trust: Trust;
  readonly hosts: readonly HostView[];
  /** The newest verified state; `undefined` if nothing is published, or no host responded. */
  readonly newest: VerifiedHead | undefined;
  /** Whether at least f + 1 writers, and thus an honest one, report that nothing is published. */
  readonly isEmpty: boolean;
  /** Whether all hosts were queried, and all evidence verified. */
  readonly isDone: boolean;
  /** The worst first; absent until all hosts were queried. */
  readonly findings?: readonly HealthFinding[];
  /** Whether two certified logs contradict each other. */
  readonly isFork: boolean;
}
