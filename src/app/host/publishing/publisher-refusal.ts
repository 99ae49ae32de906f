import { type Fault, fail, type PublicKey, type Result } from "../../../core/base/index.ts";
import {
  expiryText,
  hourMs,
  hourOf,
  listBytesMaxOf,
  type MirrorState,
  mayWrite,
  quotaOf,
} from "../../../core/mirror/index.ts";

/** The parts of a writer that decide whether it accepts content from a publisher. */
export interface RefusingWriter {
  readonly state: MirrorState;
  /** Why it accepts no submissions now. */
  readonly submitFault: Fault | undefined;
  /** How far its clock has jumped ahead without confirmation, milliseconds. */
  readonly clockJumpMs?: number;
}

/** Returns why a writer now takes nothing that could publish an update: neither content nor an approval. */
export function publishingRefusal({
  submitFault,
  clockJumpMs = 0,
}: RefusingWriter): Result<never> | undefined {
  if (submitFault !== undefined) return { ok: false, error: submitFault };
  if (clockJumpMs === 0) return undefined;
  // If the new time is right, the update would be backdated, and could skip a waiting period.
  return fail(
    "NOT_SIGNING",
    `the clock of this writer has jumped ${Math.round(clockJumpMs / 1000)} s ahead; its operator must correct it, or restart the host if the new time is right`,
  );
}

/** Returns why a writer refuses a publisher's content for a tree now; `undefined` if it accepts it. */
export function publisherRefusal(
  writer: RefusingWriter,
  record: Parameters<typeof mayWrite>[1],
): Result<never> | undefined {
  const refusal = publishingRefusal(writer);
  if (refusal !== undefined) return refusal;
  const { state } = writer;
  const tsMs = Math.max(state.tsMs, Date.now());
  if (!mayWrite(state.policy, record, tsMs)) {
    const key = record.publisher.slice(0, 16);
    return fail(
      "NOT_PERMITTED",
      expiryText(state.policy, record.publisher, tsMs) ??
        `the key ${key}… may not write the tree "${record.tree}"`,
    );
  }
  const quota = quotaOf(state.policy, record.publisher);
  if (isOverQuota(state, record.publisher, quota))
    return fail(
      "OVER_QUOTA",
      `this publisher has used up its ${quota} updates for the hour that began at ${new Date(state.quotaUsage.hour * hourMs).toISOString()}; try again in the next hour, or ask an administrator for more: smalti publisher grant KEY TREE --per-hour COUNT`,
    );
  return undefined;
}

/** The fault TOO_LARGE, if a change list has more bytes or changes than one publisher may put into a commit. */
export function budgetRefusal(
  state: Pick<MirrorState, "commitChanges">,
  { bytes = 0, changes = 0 }: { readonly bytes?: number; readonly changes?: number },
): Result<never> | undefined {
  if (bytes <= listBytesMaxOf(state) && changes <= state.commitChanges) return undefined;
  return fail(
    "TOO_LARGE",
    `a change list of this network can have ${state.commitChanges} changes or directories, and ${listBytesMaxOf(state)} bytes; publish fewer paths at once, or ask an administrator to run: smalti epoch budget CHANGES`,
  );
}

/**
 * Whether a publisher has used up its updates for this hour. Order time stands still while nothing is ordered, so this
 * host's clock counts too.
 */
function isOverQuota(
  { quotaUsage, tsMs }: MirrorState,
  publisher: PublicKey,
  quota: number,
): boolean {
  const hour = hourOf(Math.max(tsMs, Date.now()));
  return quotaUsage.hour === hour && (quotaUsage.updates.get(publisher) ?? 0) >= quota;
}
