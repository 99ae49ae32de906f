/**
 * Evidence of misbehaviour that anybody can verify offline, and the signed claims from which it arises.
 *
 * `evidence.ts` defines and encodes the kinds of `Evidence`. Start with `judge` in `verdict.ts`, which verifies evidence
 * against an `EvidenceContext` and returns a `Verdict`; `orderable.ts` says which verdicts convict. Hosts can be held to
 * their signed HTTP responses (`receipt.ts`, RFC 9421), their responses to possession challenges (`possession.ts`) and
 * their side of a split (`split-point.ts`).
 */

export { isAboutShare, isAvoided } from "../mirror/index.ts";
export {
  decodeEvidence,
  type Evidence,
  enclosedFile,
  encodeEvidence,
  evidenceId,
  evidenceKinds,
  kindName,
  misbehavioursOf,
} from "./evidence.ts";
export type { EvidenceContext } from "./evidence-context.ts";
export {
  fitsOrder,
  judgeForOrder,
  judgeOrdered,
  mayBeFramed,
  mayFrame,
  restsOnFormerWriters,
  rulesBeforeV5,
  wrongVerdict,
} from "./orderable.ts";
export { isPossessionSigned, possessionHash, signPossession } from "./possession.ts";
export {
  isNonce,
  isSigned,
  readTag,
  receiptFilePath,
  receiptTagV2,
  type ServedClaim,
  type ServedReceipt,
  signatureParams,
  signServed,
  stateTag,
} from "./receipt.ts";
export { type SplitPoint, splitIdentity } from "./split-point.ts";
export { judge, type Verdict } from "./verdict.ts";
