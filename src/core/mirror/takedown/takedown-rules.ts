// Who may order a notice. Execution applies these rules, and a writer applies them first, to name the cause of a refusal.

import { type Fault, limits, type PublicKey, type RuleContext } from "../../base/index.ts";
import type { Verifier } from "../../crypto/index.ts";
import {
  missingApprovals,
  type Policy,
  patternIncludes,
  writablePatterns,
} from "../update/policy.ts";
import { readApproval } from "../update/update.ts";
import { isInForce, type Notice } from "./notices.ts";
import type { Takedown, TakedownRecord } from "./takedown-record.ts";

interface Authorities extends RuleContext {
  readonly policy: Policy;
  /** The number of administrators who must sign. */
  readonly threshold: number;
  readonly verifier: Verifier;
}

function signerFault(
  { signer, trees }: TakedownRecord,
  { policy, tsMs }: Authorities,
): string | undefined {
  const key = `the key ${signer.slice(0, 16)}…`;
  if (trees.length === 0)
    return policy.administrators.includes(signer) ? undefined : `${key} is not an administrator's`;
  const granted = writablePatterns(policy, signer, tsMs);
  const foreign = trees.find(
    (wanted) => !granted.some((pattern) => patternIncludes(pattern, wanted)),
  );
  return foreign === undefined ? undefined : `${key} may not write ${JSON.stringify(foreign)}`;
}

/** Checks the keys that signed. Error codes: NOT_PERMITTED, BAD_SIGNATURE, TOO_FEW_SIGNATURES. */
export function takedownSignersFault(
  { id, record, approvals }: Takedown,
  authorities: Authorities,
): Fault | undefined {
  const detail = signerFault(record, authorities);
  if (detail !== undefined) return { code: "NOT_PERMITTED", detail };
  const { policy, threshold, verifier } = authorities;
  const approvedBy = new Set<PublicKey>([record.signer]);
  for (const wire of approvals) {
    const approval = readApproval(wire, verifier);
    if (!approval.ok || approval.value.update !== id)
      return { code: "BAD_SIGNATURE", detail: "an approval is not for this notice" };
    approvedBy.add(approval.value.approver);
  }
  const missing =
    record.trees.length === 0
      ? threshold - policy.administrators.filter((key) => approvedBy.has(key)).length
      : missingApprovals(policy, { publisher: record.signer, approvedBy }, authorities);
  if (missing <= 0) return undefined;
  const signatures = missing === 1 ? "signature" : "signatures";
  return { code: "TOO_FEW_SIGNATURES", detail: `the notice needs ${missing} more ${signatures}` };
}

/** Checks a record against the earlier notices about its content. Error codes: NOT_FOUND, NOT_PERMITTED, OVER_QUOTA. */
export function takedownHistoryFault(
  { signer, trees, lifts }: TakedownRecord,
  earlier: readonly Notice[],
): Fault | undefined {
  const isAdministrator = trees.length === 0;
  if (lifts === 0) {
    const own = earlier.filter((notice) => notice.lifts === 0 && notice.signer === signer);
    if (isAdministrator || own.length < limits.noticesPerContentMax) return undefined;
    const detail = `this key has taken this content down ${own.length} times; ask an administrator`;
    return { code: "OVER_QUOTA", detail };
  }
  const lifted = earlier.find((notice) => notice.number === lifts && isInForce(notice));
  if (lifted === undefined)
    return { code: "NOT_FOUND", detail: `no takedown with the number ${lifts} is in force` };
  const isCovered = lifted.trees.length > 0 && lifted.trees.every((tree) => trees.includes(tree));
  if (isAdministrator || isCovered) return undefined;
  return { code: "NOT_PERMITTED", detail: `notice ${lifts} covers more than this key's trees` };
}
