/**
 * The interface between a host and a consensus algorithm. `core/dag` and `core/pipelined-pbft` implement it, and
 * `smalti/conformance` publishes its types, so their names and members are public.
 *
 * Read `contract.ts` first: `Consensus` is one writer's state machine, with its inputs, records and effects.
 * `protocol.ts` has what is the same on every host: `Algorithm`, and `Protocol` for log records, certified ranges
 * and proofs of misbehaviour. `batch.ts` and `segment.ts` define what is ordered, and `faults.ts` what a committee
 * tolerates. The other files are helpers that the algorithms share.
 */

export { anyAlgorithm } from "./any-algorithm.ts";
export type {
  AcceptedBatch,
  AcceptedPayload,
  BatchPoint,
  BatchRange,
  Segment,
  Submission,
} from "./batch.ts";
export type {
  Consensus,
  ConsensusEffect,
  ConsensusInput,
  ConsensusRecord,
  ConsensusStep,
  ConsensusVitals,
  NoRange,
  Pace,
} from "./contract.ts";
export { type FaultBudget, faultsTolerated, quorumOf } from "./faults.ts";
export { LagTimer } from "./lag-timer.ts";
export type { Finding, Misbehaviour, MisbehaviourKind } from "./misbehaviour.ts";
export { PayloadQueue } from "./payload-queue.ts";
export type {
  Algorithm,
  CertifiedBatch,
  Configuration,
  Configured,
  OnItsWay,
  Pacing,
  ParticipantParts,
  Protocol,
} from "./protocol.ts";
export {
  type Certificate,
  type LoggedBatch,
  type LogRecord,
  type RecordName,
  recordKey,
} from "./record.ts";
export {
  encodePayload,
  fitsPayload,
  messageCount,
  messagesOf,
  readPayload,
  segmentBytes,
  segmentOf,
  segmentShape,
  segmentValue,
} from "./segment.ts";
export { StallTimer } from "./stall-timer.ts";
export { StartupHandshakes } from "./startup-handshakes.ts";
export { judgeOnlyProtocol, verifyOnlyProtocol } from "./verify-only-protocol.ts";
