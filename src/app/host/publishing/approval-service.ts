import {
  type Digest,
  fail,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  mayApprove,
  messageKinds,
  missingApprovals,
  type PendingUpdate,
  readApproval,
  updateOf,
} from "../../../core/mirror/index.ts";
import type { UnapprovedRow } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { ChangeLists, TakedownFilter } from "../content/index.ts";
import type { Role } from "../loop/index.ts";
import { publishingRefusal } from "./publisher-refusal.ts";
import { takedownRefusal } from "./receive-changes.ts";

/** An approval is not submitted again within this time, milliseconds. Each publisher has a quota of `approvalsMax`. */
const resubmitAfterMs = 10_000;
const approvalsMax = 64;
/** Updates and bytes in one response. Clients accept 4 MiB. */
const rowsMax = 1000;
const responseBytesMax = 4_000_000;

const rowBytesMax = ({ wire, approvedBy }: PendingUpdate): number =>
  512 + Math.ceil((wire.length * 4) / 3) + 68 * approvedBy.size;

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

  /** Lists the oldest updates of every publisher, and later ones as far as a response has room. */
  rows(onlyTree?: unknown): readonly UnapprovedRow[] {
    const { state } = this.#deps.role;
    const { pending, policy } = state;
    const counts = new Map<PublicKey, number>();
    const waiting = [...pending.values()].flatMap((entry) => {
      const missing = missingApprovals(policy, entry, state);
      const update = missing === 0 ? undefined : updateOf(entry.wire);
      if (update === undefined || (onlyTree ?? update.tree) !== update.tree) return [];
      const rank = counts.get(entry.publisher) ?? 0;
      counts.set(entry.publisher, rank + 1);
      return [{ entry, update, missing, rank }];
    });
    const listed = new Set<object>();
    let bytes = 0;
    for (const one of waiting.toSorted((a, b) => a.rank - b.rank).slice(0, rowsMax)) {
      bytes += rowBytesMax(one.entry);
      if (bytes <= responseBytesMax) listed.add(one);
    }
    return waiting
      .filter((one) => listed.has(one))
      .map(({ entry, update: { tree, changes }, missing }) => {
        const { id, publisher } = entry;
        const record = toBase64(entry.wire);
        const approvedBy = [...entry.approvedBy];
        return { id, publisher, tree, changes, record, approvedBy, missingApprovals: missing };
      });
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
    const refusal = (await this.#takedownRefusal(waiting.wire)) ?? publishingRefusal(role);
    if (refusal !== undefined) return refusal;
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
