export { certifiedBy, type Trust } from "./certified.ts";
export {
  type Consistent,
  checkConsistency,
  readConsistency,
  writeConsistency,
} from "./consistency.ts";
export { encodeHop, extendTrust, hopTo, walkHops } from "./epoch-hop.ts";
export { type VerifiedHead, type VerifiedReceipt, verifyHead, verifyReceipt } from "./head.ts";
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
  type Refounding,
  readRefounding,
  refoundingSignature,
  signRefounding,
  verifyLastCheckpoint,
  withRefoundingSignatures,
} from "./refounding.ts";
export { type ProvenSkip, skipsPerPage, verifySkips } from "./skip-proof.ts";
export { encodeOffer, verifyOffer } from "./snapshot-offer.ts";
export {
  entryIn,
  nodesOnTheWay,
  provenEntry,
  type StateProof,
  stateProofShape,
  stateProofValue,
} from "./state-proof.ts";
