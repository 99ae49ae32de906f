import { type Digest, fail, ok, type Result, toBase64 } from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  mayApprove,
  messageKinds,
  missingApprovals,
  readApproval,
  updateOf,
} from "../../../core/mirror/index.ts";
import type { UnapprovedRow } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { Role } from "../loop/index.ts";

/** An approval is not submitted again within this time, milliseconds. Each publisher has a quota of `approvalsMax`. */
const resubmitAfterMs = 10_000;
const approvalsMax = 64;
/** Updates in one response. */
const rowsMax = 1000;

/**
 * Lists updates that need the approval of further publishers, and accepts approvals. Such updates are ordered, but stay
 * pending until enough publishers have signed.
 */
export class ApprovalService {
  readonly #role: Role;
  readonly #verifier: Verifier;
  readonly #recent = new RecentActions(resubmitAfterMs, approvalsMax);

  constructor(role: Role, verifier: Verifier) {
    this.#role = role;
    this.#verifier = verifier;
  }

  rows(onlyTree?: unknown): readonly UnapprovedRow[] {
    const { state } = this.#role;
    const { pending, policy } = state;
    const rows: UnapprovedRow[] = [];
    for (const entry of pending.values()) {
      const missing = missingApprovals(policy, entry, state);
      if (missing === 0) continue;
      const update = updateOf(entry.wire);
      if (update === undefined || (onlyTree ?? update.tree) !== update.tree) continue;
      const { tree, changes } = update;
      const { id, publisher } = entry;
      const [record, approvedBy] = [toBase64(entry.wire), [...entry.approvedBy]];
      rows.push({ id, publisher, tree, changes, record, approvedBy, missingApprovals: missing });
      if (rows.length >= rowsMax) break;
    }
    return rows;
  }

  /**
   * Submits a publisher's approval. Error codes: those of the approval; NOT_FOUND, NOT_PERMITTED, NOT_A_WRITER, STOPPED,
   * NOT_SIGNING, BUSY.
   */
  approve(wire: Uint8Array): Result<{ readonly update: Digest }> {
    const approval = readApproval(wire, this.#verifier);
    if (!approval.ok) return approval;
    const { update, approver } = approval.value;
    const { state, submitFault } = this.#role;
    const { pending, policy } = state;
    const waiting = pending.get(update);
    if (waiting === undefined) return fail("NOT_FOUND", "no pending update has this id");
    if (!mayApprove(policy, { publisher: waiting.publisher, approver }, state))
      return fail(
        "NOT_PERMITTED",
        `the key ${approver.slice(0, 16)}… does not publish together with the publisher of this update, or has lost some of their rights`,
      );
    if (waiting.approvedBy.has(approver)) return ok({ update });
    if (submitFault !== undefined) return { ok: false, error: submitFault };
    const status = this.#recent.begin(update, approver);
    if (status === "full")
      return fail("BUSY", "too many approvals are pending; retry in a few seconds");
    if (status === "new") this.#role.order(messageKinds.approval, wire);
    return ok({ update });
  }
}
