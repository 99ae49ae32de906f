import type { Digest } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { type LogRecord, messagesOf, recordKey } from "../../../core/consensus/index.ts";
import { messageKinds, recordId, updateOf } from "../../../core/mirror/index.ts";

/** An update in the write-ahead log, and its change list. */
export interface LoggedUpdate {
  readonly id: Digest;
  readonly list: Digest;
}

/** Returns the updates that were logged before a restart, and not ordered. Nothing else durable names their content. */
export function unorderedUpdates(
  { consensus }: Network,
  records: readonly LogRecord[],
): readonly LoggedUpdate[] {
  const ordered = new Set(records.flatMap(({ batch }) => batch?.parts.map(recordKey) ?? []));
  return records
    .filter(({ name }) => name === undefined || !ordered.has(recordKey(name)))
    .flatMap((record) => consensus.payloadOf?.(record) ?? [])
    .flatMap((segment) => (segment.kind === messageKinds.update ? [...messagesOf(segment)] : []))
    .flatMap((wire) => {
      const [id, record] = [recordId(wire, "update"), updateOf(wire)];
      return id && record ? { id, list: record.changes.digest } : [];
    });
}
