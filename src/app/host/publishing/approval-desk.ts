import { type Digest, fail, ok, type Result, toBase64 } from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  mayApprove,
  messageKinds,
  missingApprovals,
  readApproval,
  readUpdate,
} from "../../../core/mirror/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { UnapprovedRow } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";

/** An approval is not submitted again within this time, milliseconds. Each publisher has room for `orderedMax`. */
const againMs = 10_000;
const orderedMax = 64;
/** Updates in one answer. */
const rowsMax = 1000;

/**
 * Lists updates that need the approval of further publishers, and takes approvals. Such updates stay pending in the
 * order until enough publishers have signed.
 */
export class ApprovalDesk {
  readonly #role: Role;
  readonly #verifier: Verifier;
  readonly #ordered = new RecentActions(againMs, orderedMax);

  constructor(role: Role, verifier: Verifier) {
    this.#role = role;
    this.#verifier = verifier;
  }

  rows(): readonly UnapprovedRow[] {
    const { pending, policy, tsMs } = this.#role.state;
    const rows: UnapprovedRow[] = [];
    for (const one of pending.values()) {
      const missing = missingApprovals(policy, one, tsMs);
      if (missing === 0) continue;
      const update = readUpdate(one.wire, undefined, this.#verifier);
      if (!update.ok) continue;
      const { tree, changes } = update.value.record;
      const { id, publisher } = one;
      const [record, approvedBy] = [toBase64(one.wire), [...one.approvedBy]];
      rows.push({ id, publisher, tree, changes, record, approvedBy, missingApprovals: missing });
      if (rows.length >= rowsMax) break;
    }
    return rows;
  }

  /**
   * Submits a publisher's approval. Faults: those of the approval; NOT_FOUND, NOT_PERMITTED, NOT_A_WRITER, STOPPED,
   * NOT_SIGNING, BUSY.
   */
  approve(wire: Uint8Array): Result<{ readonly update: Digest }> {
    const read = readApproval(wire, this.#verifier);
    if (!read.ok) return read;
    const { update, by } = read.value;
    const { state, whyNot } = this.#role;
    const { pending, policy, tsMs } = state;
    const waiting = pending.get(update);
    if (waiting === undefined) return fail("NOT_FOUND", "no pending update has this id");
    if (!mayApprove(policy, { publisher: waiting.publisher, by }, tsMs))
      return fail(
        "NOT_PERMITTED",
        `the key ${by.slice(0, 16)}… does not publish together with the publisher of this update`,
      );
    if (waiting.approvedBy.has(by)) return ok({ update });
    if (whyNot !== undefined) return { ok: false, error: whyNot };
    const begun = this.#ordered.begin(update, by);
    if (begun === "full") return fail("BUSY", "too many approvals at once; try again");
    if (begun === "new") this.#role.order(messageKinds.approval, wire);
    return ok({ update });
  }
}
