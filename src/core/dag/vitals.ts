import { limits } from "../base/index.ts";
import type { ConsensusVitals } from "../consensus/index.ts";
import { indexesKept } from "./commit-votes.ts";
import type { CrashRecovery } from "./crash-recovery.ts";
import type { DagMachine } from "./machine.ts";
import type { PeerRequests } from "./peer-requests.ts";

/** Reports the state of the DAG and the fill level of its bounded collections. */
export function vitalsOf({
  n,
  dag,
  requests,
  crashRecovery,
  isPaused,
}: {
  readonly n: number;
  readonly dag: DagMachine;
  readonly requests: PeerRequests;
  readonly crashRecovery: CrashRecovery;
  readonly isPaused: boolean;
}): ConsensusVitals {
  const { suspended, graph, pendingBytes, fullness, votes } = dag.sizes;
  return {
    round: dag.round,
    lastCommit: dag.lastCommit.index,
    quorumCommit: dag.endorsedIndex,
    isSigning: dag.isSigning && !isPaused,
    isPaused,
    returning: crashRecovery.isRecovering ? crashRecovery.progress : undefined,
    pendingBytes,
    own: { waitingBlocks: suspended, graphBlocks: graph },
    bounds: {
      waitingRoom: { size: fullness, most: 1 },
      commitVotes: { size: votes, most: indexesKept },
      namers: { size: requests.synchroniser.size, most: (2 * n + 1) * 4 * limits.fetchRefsMax + n },
    },
  };
}
