import { limits } from "../base/index.ts";
import type { ConsensusVitals } from "../consensus/index.ts";
import type { Asking } from "./asking.ts";
import { indexesKept } from "./commit-votes.ts";
import type { CrashRecovery } from "./crash-recovery.ts";
import type { DagMachine } from "./machine.ts";

/** Reports the state of the DAG and the fill level of its bounded collections. */
export function vitalsOf({
  n,
  dag,
  asking: requests,
  crashRecovery,
  isPaused,
}: {
  readonly n: number;
  readonly dag: DagMachine;
  readonly asking: Asking;
  readonly crashRecovery: CrashRecovery;
  readonly isPaused: boolean;
}): ConsensusVitals {
  const { waiting: suspended, graph, pendingBytes, fullness, votes } = dag.sizes;
  return {
    round: dag.round,
    lastCommit: dag.lastCommit.index,
    quorumCommit: dag.endorsedIndex,
    isSigning: dag.isSigning && !isPaused,
    isPaused,
    returning: crashRecovery.isOpen ? crashRecovery.progress : undefined,
    pendingBytes,
    own: { waitingBlocks: suspended, graphBlocks: graph },
    bounds: {
      waitingRoom: { size: fullness, most: 1 },
      commitVotes: { size: votes, most: indexesKept },
      namers: { size: requests.gaps.size, most: (n + 1) * 4 * limits.fetchRefsMax + n },
    },
  };
}
