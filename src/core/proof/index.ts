/**
 * Offline verification: everything that a client needs to check a server's claims against the genesis.
 *
 * Start with `certified.ts`: `Trust` names the network, and a checkpoint counts if a quorum of its epoch cosigned it.
 * A hop is an epoch-change proof, signed by the old committee (`epoch-hop.ts`) or, if that is lost, by administrators
 * (`refounding.ts`). The other files prove something under a checkpoint: the head and receipts, a path, the
 * consistency of the transparency log, a snapshot, and messages that execution skipped.
 */

export { isFromPastEpoch, type Trust, verifyCertified } from "./certified.ts";
export {
  type Consistent,
  checkConsistency,
  readConsistency,
  writeConsistency,
} from "./consistency.ts";
export { encodeHop, extendTrust, verifyHop, walkHops } from "./epoch-hop.ts";
export { type VerifiedHead, type VerifiedReceipt, verifyHead, verifyReceipt } from "./head.ts";
export {
  isKeptWriterOffer,
  isKeysRequestSigned,
  refoundingScope,
  signKeysRequest,
} from "./kept-writer.ts";
export {
  checkPathProof,
  type PathProof,
  type ProvenPath,
  proofText,
  readPathProof,
  writePathProof,
} from "./path-proof.ts";
export {
  addRefoundingSignatures,
  isAliveAfter,
  isLaterThan,
  type Refounding,
  readRefounding,
  refoundingSignature,
  signRefounding,
  withRefoundingSignatures,
} from "./refounding.ts";
export {
  encodeBase,
  isLastCommit,
  mayFollowCommit,
  newestBases,
  type RefoundingBase,
  type VerifiedBase,
  verifyLastCheckpoint,
} from "./refounding-base.ts";
export { type ProvenSkip, skipsPerPage, verifySkips } from "./skip-proof.ts";
export { encodeOffer, verifyOffer } from "./snapshot-offer.ts";
export {
  lookupInNodes,
  nodesAlongPath,
  provenEntry,
  type StateProof,
  stateProofShape,
  stateProofValue,
} from "./state-proof.ts";
