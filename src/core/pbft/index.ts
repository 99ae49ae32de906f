/**
 * PBFT, one height at a time, in the form of [IBFT] and [QBFT]. A writer keeps a fixed number of items for each peer,
 * whatever anybody sends. No protocol version selects this algorithm yet.
 *
 * Read `agreement.ts` first: it has all rules on which safety depends, except for `recovery.ts`. `voter.ts` decides when
 * to apply them, `dissemination.ts` moves the requests, and `participant.ts` connects both to the host. `protocol.ts` is
 * the entry point.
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
  validProposal,
} from "./agreement.ts";
export { configOf, type PbftConfig, type SignContext, type VerifyContext } from "./config.ts";
export { genesisHeader, type Header, leaderOf, nextHeader } from "./header.ts";
export { decodeMessage, encodeMessage } from "./messages.ts";
export { conflictOf } from "./misbehaviour.ts";
export type { Certified, Proposal, ProvenRoundChange } from "./proposal.ts";
export { sequentialPbft } from "./protocol.ts";
export { actionRecord, type PbftRecord } from "./records.ts";
export { restore } from "./restore.ts";
export { type Ballot, type SignedBallot, signVote, type Vote } from "./vote.ts";
