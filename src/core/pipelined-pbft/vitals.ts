import { assert } from "../base/index.ts";
import type { ConsensusVitals } from "../consensus/index.ts";
import type { Agreement } from "./agreement.ts";

/** Returns a writer's vitals. `quorumCommit`: index that f+1 peers have accepted; `undefined` with fewer peers. */
export function vitalsOf(
  { chain, requests, votes, view }: Agreement,
  state: {
    readonly quorumCommit: number | undefined;
    readonly returning: ConsensusVitals["returning"];
    readonly isSigning: boolean;
  },
): ConsensusVitals {
  assert(votes.ballots.size <= votes.ballots.capacity, "the number of votes is bounded");
  assert(requests.size <= requests.capacity, "the number of requests is bounded");
  const { index } = chain.accepted;
  return {
    round: index,
    lastCommit: index,
    quorumCommit: state.quorumCommit ?? index,
    isSigning: state.isSigning,
    isPaused: false,
    returning: state.returning,
    pendingBytes: requests.bytes,
    own: { view },
    bounds: {
      votes: { size: votes.ballots.size, most: votes.ballots.capacity },
      proposals: { size: chain.size, most: chain.capacity },
      requests: { size: requests.size, most: requests.capacity },
    },
  };
}
