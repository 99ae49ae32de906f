/**
 * PBFT, one height at a time, in the form of [IBFT] and [QBFT]. A writer keeps a fixed number of items for each peer,
 * whatever anybody sends. It is the algorithm `pbft` from protocol version 6 on.
 *
 * Read `agreement.ts` first: it has all rules on which safety depends, except for `recovery.ts` and `seconding.ts`.
 * `voter.ts` decides when to apply them, `dissemination.ts` moves the requests, and `participant.ts` connects both to the
 * host. `algorithm.ts` is the entry point.
 */

export {
  type Action,
  changeRound,
  commit,
  decide,
  justify,
  prepare,
  propose,
  type Received,
  type RoundState,
  roundChangeWith,
  validProposal,
} from "./agreement.ts";
export { pbft } from "./algorithm.ts";
export { configOf, type PbftConfig, type SignContext, type VerifyContext } from "./config.ts";
export { conflictsAmong, decisionIn, type RawRecord, votesIn } from "./fork.ts";
export { genesisHeader, type Header, headerOf, leaderOf, nextHeader } from "./header.ts";
export { votingForJudges } from "./judge-only.ts";
export {
  decodeMessage,
  encodeMessage,
  isMessage,
  type PbftMessage,
  type Status,
} from "./messages.ts";
export { conflictOf } from "./misbehaviour.ts";
export { readOutline, recount } from "./outline.ts";
export type { Certified, Proposal, ProvenRoundChange } from "./proposal.ts";
export { actionRecord, type PbftRecord } from "./records.ts";
export { type RequestName, readRequest, segmentsOf, signRequest } from "./request.ts";
export { restore } from "./restore.ts";
export {
  type Ballot,
  bytesToSign,
  certificateShape,
  guardOf,
  isCertificateSigned,
  type SignedBallot,
  signVote,
  type Vote,
} from "./vote.ts";
