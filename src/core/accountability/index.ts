export type { Court } from "./court.ts";
export {
  decodeEvidence,
  type Evidence,
  encodeEvidence,
  evidenceId,
  evidenceKinds,
  kindName,
  misbehavioursOf,
} from "./evidence.ts";
export { isPossessionSigned, possessionAnswer, signPossession } from "./possession.ts";
export {
  filePathOf,
  isNonce,
  isSigned,
  receiptTag,
  refoundingIn,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
  signServed,
} from "./receipt.ts";
export { type SplitPoint, splitIdentity } from "./split-point.ts";
export { fitsOrder, judge, judgeOrdered, type Verdict } from "./verdict.ts";
