import type { Pacing } from "../consensus/index.ts";
import type { DagConfig, VerifiedBlock } from "./block.ts";
import type { Commit } from "./commit.ts";
import type { DagSigner } from "./proposer.ts";

/** What a restart found on disk. */
export interface DagRecovery {
  /** In the order in which they were written, parents before children. */
  readonly blocks: readonly VerifiedBlock[];
  /** Commits whose leaders are above the horizon, oldest first. */
  readonly commits: readonly Commit[];
  /** Highest round that this identity ever signed, from the guard (the last-signed record); 0 if none. */
  readonly signedRound: number;
  /** False if the guard or the log cannot vouch for what this identity signed (`dag.md` §12). */
  readonly maySign: boolean;
}

export interface DagOptions {
  readonly config: DagConfig;
  readonly pacing: Pacing;
  /** Whether a block can abstain from voting for its parents (`abstention.ts`). Default: false. */
  readonly hasAbstentions?: boolean;
  /** Absent for hosts that follow and never sign. */
  readonly signer: DagSigner | undefined;
  readonly recovery: DagRecovery;
}
