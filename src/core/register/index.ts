/**
 * The register protocol: linearizable named values on Byzantine quorums, without consensus (`docs/spec/registers.md`).
 *
 * A client signs a `Proposal`. With a `Certificate` of a quorum's consent, it becomes a self-verifying `RegisterRecord`.
 * Start with `RegisterServer` in `server.ts`, which handles requests over a `RegisterStore`. `reading.ts` combines a
 * quorum's responses, `transfer.ts` moves registers to the next committee, and `batch-signature.ts` signs many replies
 * at once. `messages.ts` has the wire format.
 */

export {
  buildCertificate,
  type Certificate,
  certificateShape,
  certificateValue,
  isCertified,
  isStatementSigned,
} from "./certificate.ts";
export {
  decodeReply,
  decodeRequest,
  encodeRequest,
  type InventoryEntry,
  inventoryEntryShape,
  type Page,
  pageShape,
  type RegisterReply,
  type RegisterRequest,
  type RegisterState,
  registerStateShape,
  storedRecordShape,
} from "./messages.ts";
export {
  isLater,
  isSignedFor,
  type Proposal,
  signProposal,
  supersedes,
  type Timestamp,
  zeroTimestamp,
} from "./proposal.ts";
export {
  encodeReading,
  findNewestRecord,
  type Reading,
  verifyReading,
  verifyReadReply,
} from "./reading.ts";
export {
  decodeRecord,
  encodeRecord,
  isSameCopy,
  isValidRecord,
  type RegisterRecord,
  timestampFloor,
} from "./record.ts";
export {
  RegisterStore,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  storedHeader,
  storedId,
  storedWire,
} from "./register-store.ts";
export { isResponseTo, type UnsignedReply } from "./response.ts";
export { RegisterServer } from "./server.ts";
export {
  admitTransferred,
  commonEnd,
  coversEntry,
  fetchedShape,
  hasSameOrLater,
  respondToTransfer,
  storedChecksum,
  type TransferTrust,
} from "./transfer.ts";
