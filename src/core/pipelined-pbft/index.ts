/**
 * Pipelined PBFT (Castro and Liskov), which is `pbft` up to protocol version 5, and its collector variant. They differ
 * only in where votes go. `protocol.ts` and `configure.ts` are the entry points. `participant.ts` is one writer's instance, with `handshake.ts`, `view-timer.ts`,
 * `crash-recovery.ts` and `network-time.ts`.
 *
 * Read `agreement.ts` first: pre-prepare, prepare, commit and view change. It drives `requests.ts`, `chain.ts` (of
 * batches), `vote-counter.ts`, `view.ts`, `view-changes.ts` and `vote-log.ts`; `restored.ts` reads the write-ahead log
 * back. `vote.ts`, `view-change.ts`, `range.ts` (state transfer) and `misbehaviour.ts` define what others can verify.
 */

export { genesisBatch, makeBatch, nextBatch, readBatch, requestSigner } from "./batch.ts";
export { readCertificate } from "./certificate.ts";
export type { PbftConfig as VotingConfig, VoteRouting } from "./config.ts";
export {
  createVotingAlgorithm,
  votingConfigOf,
  votingForVerifiers,
  votingGenesisSettings,
} from "./configure.ts";
export {
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  type PbftMessage,
} from "./messages.ts";
export { judgePbft, type PbftMisbehaviour, pbftMisbehaviours } from "./misbehaviour.ts";
export { collector, pipelinedProtocol } from "./protocol.ts";
export { type BatchChain, chainShape, chainValue } from "./range.ts";
export { viewChangeBytes } from "./view-change.ts";
export { genesisTip, isHigher, type Vote, voteBytes } from "./vote.ts";
