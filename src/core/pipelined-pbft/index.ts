/**
 * PBFT (Castro and Liskov) and its collector variant, which differ only in where votes go. `protocol.ts` and
 * `configure.ts` are the entry points. `participant.ts` is one writer's instance, with `handshake.ts`, `view-timer.ts`,
 * `crash-recovery.ts` and `network-time.ts`.
 *
 * Read `agreement.ts` first: pre-prepare, prepare, commit and view change. It drives `requests.ts`, `chain.ts` (of
 * batches), `vote-counter.ts`, `view.ts`, `view-changes.ts` and `vote-log.ts`; `restored.ts` reads the write-ahead log
 * back. `vote.ts`, `view-change.ts`, `range.ts` (state transfer) and `misbehaviour.ts` define what others can verify.
 */

export { genesisBatch, makeBatch, nextBatch, readBatch, requestSigner } from "./batch.ts";
export { readCertificate } from "./certificate.ts";
export { createVotingAlgorithm, votingForVerifiers, votingGenesisSettings } from "./configure.ts";
export { votingForJudges } from "./judge-only.ts";
export {
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  type PbftMessage,
} from "./messages.ts";
export { collector, pbft, pbftConfigOf } from "./protocol.ts";
export { viewChangeBytes } from "./view-change.ts";
export { genesisTip, isHigher, type Vote, voteBytes } from "./vote.ts";
