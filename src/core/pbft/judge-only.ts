import { type Algorithm, judgingOnly, type Misbehaviour } from "../consensus/index.ts";
import type { Votes } from "./config.ts";
import { votingWith } from "./configure.ts";
import { judgePbft, misbehavioursOf, type PbftMisbehaviour } from "./misbehaviour.ts";

const judgeOnlyAlgorithm = (votes: Votes): Algorithm =>
  votingWith(votes, misbehavioursOf, (configured, config) =>
    judgingOnly(configured, (proof: Misbehaviour, verifier) =>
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
