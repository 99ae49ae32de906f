import {
  createVotingAlgorithm,
  pbftMisbehaviours,
  pipelinedProtocol,
} from "../../../src/core/pipelined-pbft/index.ts";

/** `pbft` as protocol versions up to 5 run it, whatever the version of a test's network is. */
export const pipelinedPbft = createVotingAlgorithm(
  "to-everybody",
  pbftMisbehaviours,
  pipelinedProtocol,
);
