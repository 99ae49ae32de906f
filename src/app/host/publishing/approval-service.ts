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
import type { ChangeLists, TakedownFilter } from "../content/index.ts";
import type { Role } from "../loop/index.ts";
import { takedownRefusal } from "./receive-changes.ts";

/** An approval is not submitted again within this time, milliseconds. Each publisher has a quota of `approvalsMax`. */
const resubmitAfterMs = 10_000;
const approvalsMax = 64;
/** Updates in one response. */
const rowsMax = 1000;

interface ApprovalDeps {
  readonly role: Role;
  readonly verifier: Verifier;
  readonly lists: ChangeLists;
  readonly takedowns: TakedownFilter;
}

/**
 * Lists updates that need the approval of further publishers, and accepts approvals. Such updates are ordered, but stay
 * pending until enough publishers have signed.
 */
export class ApprovalService {
  readonly #deps: ApprovalDeps;
  readonly #recent = new RecentActions(resubmitAfterMs, approvalsMax);

  constructor(deps: ApprovalDeps) {
    this.#deps = deps;
  }

  rows(onlyTree?: unknown): readonly UnapprovedRow[] {
    const { state } = this.#deps.role;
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
   * Submits a publisher's approval. Error codes: those of the approval; NOT_FOUND, NOT_PERMITTED, TAKEN_DOWN,
   * NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY.
   */
  async approve(wire: Uint8Array): Promise<Result<{ readonly update: Digest }>> {
    const { role, verifier } = this.#deps;
    const approval = readApproval(wire, verifier);
    if (!approval.ok) return approval;
    const { update, approver } = approval.value;
    const { state } = role;
    const { pending, policy } = state;
    const waiting = pending.get(update);
    if (waiting === undefined) return fail("NOT_FOUND", "no pending update has this id");
    if (!mayApprove(policy, { publisher: waiting.publisher, approver }, state))
      return fail(
        "NOT_PERMITTED",
        `the key ${approver.slice(0, 16)}… does not publish together with the publisher of this update, or has lost some of their rights`,
      );
    if (waiting.approvedBy.has(approver)) return ok({ update });
    const refusal = await this.#takedownRefusal(waiting.wire);
    if (refusal !== undefined) return refusal;
    const { submitFault } = role;
    if (submitFault !== undefined) return { ok: false, error: submitFault };
    const status = this.#recent.begin(update, approver);
    if (status === "full")
      return fail("BUSY", "too many approvals are pending; retry in a few seconds");
    if (status === "new") role.order(messageKinds.approval, wire);
    return ok({ update });
  }

  /** With its last approval, an update that is held back would vanish from the list, and no builder could resume it. */
  async #takedownRefusal(wire: Uint8Array): Promise<Result<never> | undefined> {
    const { lists, takedowns } = this.#deps;
    const record = takedowns.isEmpty ? undefined : updateOf(wire);
    const list = record && (await lists.decodeFor(record));
    return list && takedownRefusal(list, takedowns);
  }
}
