/**
 * The register protocol: linearizable named values on Byzantine quorums, without consensus (`docs/spec/registers.md`).
 *
 * A client signs a `Proposal`. With a `Certificate` of a quorum's consent, it becomes a self-verifying `RegisterRecord`.
 * Start with `RegisterServer` in `server.ts`, which handles requests over a `RegisterStore`. `reading.ts` combines a
 * quorum's responses, `transfer.ts` moves registers to the next committee, and `batch-signature.ts` signs many replies
 * at once. `messages.ts` has the wire format.
 */

export { isAnswerTo, type Unsigned } from "./answer.ts";
export {
  type Certificate,
  certificateOf,
  certificateShape,
  certificateValue,
  isCertified,
  isStated,
} from "./certificate.ts";
export {
  decodeReply,
  decodeRequest,
  encodeRequest,
  type Held,
  heldShape,
  type InventoryEntry,
  keptRecordShape,
  type Page,
  pageShape,
  type RegisterReply,
  type RegisterRequest,
  stockShape,
} from "./messages.ts";
export {
  beginning,
  isLater,
  isSignedFor,
  type Proposal,
  signProposal,
  type Timestamp,
} from "./proposal.ts";
export {
  encodeReading,
  heldIn,
  newestOf,
  type Reading,
  readingOf,
} from "./reading.ts";
export {
  decodeRecord,
  encodeRecord,
  isSameCopy,
  isValidRecord,
  type RegisterRecord,
} from "./record.ts";
export { RegisterServer } from "./server.ts";
export {
  idIn,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  Shelf,
  wireIn,
} from "./shelf.ts";
export {
  admit,
  answerTransfer,
  commonEnd,
  fetchedShape,
  hasAsLate,
  sumOf,
  type TransferTrust,
} from "./transfer.ts";
