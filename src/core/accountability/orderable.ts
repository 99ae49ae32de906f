/** Which valid evidence may convict a host through the total order, under the rules of each protocol version. */

import { fail, hasRule, limits, type Result, type RuleContext } from "../base/index.ts";
import type { Network } from "../committee/index.ts";
import { isAboutShare } from "../mirror/index.ts";
import { decodeEvidence, misbehavioursOf } from "./evidence.ts";
import type { EvidenceContext } from "./evidence-context.ts";
import { judge, type Verdict, verify } from "./verdict.ts";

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
  return orderingRefusal(wire, context) ?? verify(wire, context);
}

/**
 * Judges evidence that a host is asked to act on, forward or order under the rules of `context.ordered`. Error codes:
 * those of {@link judge}, and NOT_ORDERABLE if those rules would not convict the writer that the evidence proves faulty.
 */
export function judgeForOrder(
  wire: Uint8Array,
  context: Required<EvidenceContext>,
): Result<Verdict> {
  const executed = orderingRefusal(wire, context) ?? judge(wire, context);
  if (!executed.ok || !mayFrame(executed.value.kind) || !wrongVerdict(wire, context))
    return executed;
  return fail("NOT_ORDERABLE", "this protocol version would convict a host that may be honest");
}

/** The rules by which releases up to 0.3.0 judge evidence that is not ordered. */
export const rulesBeforeV5: RuleContext = { protocol: 4, tsMs: 0 };

/** Whether protocol versions up to 4 can convict an honest host by a kind of evidence. */
export function mayFrame(kind: string): boolean {
  return isAboutShare(kind) || kind === "wrong-answer";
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

function orderingRefusal(
  wire: Uint8Array,
  { network, ordered }: Required<EvidenceContext>,
): Result<never> | undefined {
  if (!hasRule("containedShareFaults", ordered)) return undefined;
  const decoded = decodeEvidence(wire, misbehavioursOf(network));
  const evidence = decoded.ok ? decoded.value.evidence : undefined;
  if (evidence?.kind === "wrong-answer" && mayPredateV5(evidence.proof, network))
    return fail(
      "NOT_ORDERABLE",
      "in an upgraded network, a receipt counts only for a height of this epoch",
    );
  return evidence !== undefined && isAboutShare(evidence.kind)
    ? fail(
        "NOT_ORDERABLE",
        "a false share or part counts only if the writers find it in the total order",
      )
    : undefined;
}

/**
 * Whether a release up to 0.3.0 may have served a state. With the help of a publisher, a client could make it sign a
 * wrong receipt for any path, and keep that for later.
 */
function mayPredateV5(
  { leafIndex }: { readonly leafIndex: number },
  { genesis, parent }: Network,
): boolean {
  const isUpgraded = !hasRule("trustedReceipts", { protocol: genesis.protocol ?? 1 });
  return isUpgraded && leafIndex < (parent?.at.size ?? 0);
}
