/** Which valid evidence may convict a host through the total order, under the rules of each protocol version. */

import { fail, hasRule, limits, type Result, type RuleContext } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import { isAboutShare } from "../mirror/index.ts";
import { decodeEvidence, misbehavioursOf } from "./evidence.ts";
import type { EvidenceContext } from "./evidence-context.ts";
import { receiptTagV2 } from "./receipt.ts";
import { receiptProofFault } from "./receipt-proof.ts";
import { isHiddenBatch, judge, type Verdict, verify } from "./verdict.ts";

/** Whether evidence is short enough to be ordered. */
export function fitsOrder(wire: Uint8Array): boolean {
  return wire.length <= limits.evidenceBytesMax;
}

/**
 * Judges evidence for execution. It has no exception handler: execution has its own, which records a skip in the
 * transparency log.
 */
export function judgeOrdered(
  wire: Uint8Array,
  context: Required<EvidenceContext>,
): Result<Verdict> {
  return hasRule("trustedReceipts", context.ordered)
    ? admit(wire, context, verify)
    : verify(wire, context);
}

/**
 * Judges evidence that a host is asked to act on, forward or order under the rules of `context.ordered`. Error codes:
 * those of {@link judge}, and NOT_ORDERABLE if those rules would not convict the writer that the evidence proves faulty.
 */
export function judgeForOrder(
  wire: Uint8Array,
  context: Required<EvidenceContext>,
): Result<Verdict> {
  if (hasRule("trustedReceipts", context.ordered)) return admit(wire, context, judge);
  // Hosts of an older version sign only the old tag, so it must do there.
  const executed = proofFault(wire, context) ?? judge(wire, context);
  if (!executed.ok || !mayFrame(executed.value.kind) || !wrongVerdict(wire, context))
    return executed;
  return fail("NOT_ORDERABLE", "this protocol version would convict a host that may be honest");
}

/** The rules by which releases up to 0.3.0 judge evidence that is not ordered. */
export const rulesBeforeV5: RuleContext = { protocol: 4, tsMs: 0 };

/** Whether protocol versions up to 4 can convict an honest host by a kind of evidence. */
export function mayFrame(kind: string): boolean {
  return (
    isAboutShare(kind) || isHiddenBatch(kind) || ["wrong-answer", "invalid-block"].includes(kind)
  );
}

/** The verdict of protocol versions up to 4, if it convicts a host against which the evidence proves nothing. */
export function wrongVerdict(
  wire: Uint8Array,
  { network, verifier }: EvidenceContext,
): Verdict | undefined {
  const old = judge(wire, { network, verifier, ordered: rulesBeforeV5 });
  if (!old.ok || !mayFrame(old.value.kind)) return undefined;
  const correct = judge(wire, { network, verifier });
  return correct.ok && correct.value.culprit === old.value.culprit ? undefined : old.value;
}

/** Whether evidence that protocol versions up to 4 accept may be against an honest host. */
export function mayBeFramed(wire: Uint8Array, { network, verifier }: EvidenceContext): boolean {
  const verdict = judge(wire, { network, verifier });
  return (
    (verdict.ok && verdict.value.hasOldTag === true) ||
    wrongVerdict(wire, { network, verifier }) !== undefined
  );
}

/** Whether former writers could have made a correct receipt look wrong: the old tag does not name the state. */
export function restsOnFormerWriters({ wire, hasOldTag }: Verdict, network: Network): boolean {
  return hasOldTag === true && proofFault(wire, { network }) !== undefined;
}

/** Verifies evidence with `check`, unless protocol version 5 lets no evidence of its sort convict. */
function admit(
  wire: Uint8Array,
  context: Required<EvidenceContext>,
  check: typeof verify,
): Result<Verdict> {
  const decoded = decodeEvidence(wire, misbehavioursOf(context.network));
  if (decoded.ok && isAboutShare(decoded.value.evidence.kind))
    return fail(
      "NOT_ORDERABLE",
      "a false share or part counts only if the writers find it in the total order",
    );
  const verdict = proofFault(wire, context) ?? check(wire, context);
  if (!verdict.ok) return verdict;
  const { kind, author, hasOldTag } = verdict.value;
  // A former writer's invalid block harms nobody, but could carry any content into the order.
  if (kind === "invalid-block" && author === undefined)
    return fail("NOT_ORDERABLE", "the author of the invalid block is no longer a writer");
  return hasOldTag === true
    ? fail("NOT_ORDERABLE", `from protocol version 5 on, a receipt needs the tag ${receiptTagV2}`)
    : verdict;
}

function proofFault(
  wire: Uint8Array,
  { network }: Pick<EvidenceContext, "network">,
): Result<never> | undefined {
  const decoded = decodeEvidence(wire, misbehavioursOf(network));
  const fault = decoded.ok ? receiptProofFault(decoded.value.evidence, network) : undefined;
  return fault === undefined ? undefined : fail("NOT_ORDERABLE", fault);
}
