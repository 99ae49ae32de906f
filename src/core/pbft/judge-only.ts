import type { Result } from "../base/index.ts";
import {
  type Algorithm,
  type Finding,
  judgeOnlyProtocol,
  type Misbehaviour,
  type MisbehaviourKind,
} from "../consensus/index.ts";
import type { Verifier } from "../crypto/index.ts";
import {
  createVotingAlgorithm,
  judgePbft,
  type PbftMisbehaviour,
  pbftMisbehaviours,
  type VoteRouting,
  type VotingConfig,
} from "../pipelined-pbft/index.ts";
import { configOf } from "./config.ts";
import { type ConflictingVotes, conflictingVotes, judge } from "./misbehaviour.ts";

/** The kinds of misbehaviour of `pbft` or `collector`, in all protocol versions. */
export function votingMisbehaviours(votes: VoteRouting): readonly MisbehaviourKind[] {
  return [...pbftMisbehaviours(votes), ...(votes === "to-everybody" ? [conflictingVotes] : [])];
}

/** Verifies a proof of one of those kinds. Error code: NOT_PROVEN. */
export function judgeVoting(
  proof: Misbehaviour,
  config: VotingConfig,
  verifier: Verifier,
): Result<Finding> {
  return proof.kind === conflictingVotes.kind
    ? judge(proof as ConflictingVotes, { config: configOf(config), verifier })
    : judgePbft(proof as PbftMisbehaviour, { config, verifier });
}

const judgeOnlyAlgorithm = (votes: VoteRouting): Algorithm =>
  createVotingAlgorithm(votes, votingMisbehaviours, (configured, config) =>
    judgeOnlyProtocol(configured, (proof, verifier) => judgeVoting(proof, config, verifier)),
  );

/** `pbft` and `collector`, for programs that verify certificates and proofs of misbehaviour, but take no part in consensus. */
export const votingForJudges: readonly Algorithm[] = [
  judgeOnlyAlgorithm("to-everybody"),
  judgeOnlyAlgorithm("to-the-primary"),
];
