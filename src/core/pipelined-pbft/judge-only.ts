import { type Algorithm, judgeOnlyProtocol, type Misbehaviour } from "../consensus/index.ts";
import type { VoteRouting } from "./config.ts";
import { createVotingAlgorithm } from "./configure.ts";
import { judgePbft, type PbftMisbehaviour, pbftMisbehaviours } from "./misbehaviour.ts";

const judgeOnlyAlgorithm = (votes: VoteRouting): Algorithm =>
  createVotingAlgorithm(votes, pbftMisbehaviours, (configured, config) =>
    judgeOnlyProtocol(configured, (proof: Misbehaviour, verifier) =>
      judgePbft(proof as PbftMisbehaviour, { config, verifier }),
    ),
  );

/**
 * Both algorithms for programs that verify certificates and proofs of misbehaviour, but do not take part in consensus.
 */
export const votingForJudges: readonly Algorithm[] = [
  judgeOnlyAlgorithm("to-everybody"),
  judgeOnlyAlgorithm("to-the-primary"),
];
