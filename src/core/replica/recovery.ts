import { assert, defined } from "../base/index.ts";
import {
  type AcceptedBatch,
  type BatchPoint,
  type LogRecord,
  type Protocol,
  recordKey,
} from "../consensus/index.ts";
import type { DueRecord, MirrorState } from "../mirror/index.ts";
import type { CosignGuard } from "./cosigning.ts";
import type { CertifiedPoint, JoinRecord } from "./splitting.ts";

/** Content of the guard file, the last-signed record. It is durable before a signature is sent (`dag.md` §2, §12). */
export interface Guard {
  /** The highest position, a round or a sequence number, at which the host signed for the consensus algorithm. */
  readonly signedUpTo: number;
  readonly checkpoint: CosignGuard;
  /** The split in which this host joined another group, if any. */
  readonly joined?: JoinRecord | undefined;
}

/** What a host restores from its disk. */
export interface HostRecovery {
  /** In write order, from the horizon or the first batch not executed yet, whichever is older. */
  readonly records: readonly LogRecord[];
  /** If set, `records` lacks the parts of later batches than this one, and all but the newest of those. They are read back when execution reaches them. */
  readonly partsUntil?: number | undefined;
  readonly state: MirrorState;
  /** The newest checkpoint that was due. */
  readonly due: DueRecord | undefined;
  /** The newest certified checkpoint. */
  readonly certified?: CertifiedPoint | undefined;
  readonly guard: Guard;
  /** False if guard and log do not account for all that was signed: the host only follows until signing is safe. */
  readonly maySign: boolean;
}

/** The batches of the write-ahead log that the state has not executed yet. */
export interface Replay {
  /** Those that are in memory. */
  readonly batches: readonly AcceptedBatch[];
  /** The last one in the log; the state's own if there is none. */
  readonly last: BatchPoint;
}

export function batchesToReplay(
  { records, state, partsUntil = Infinity }: Pick<HostRecovery, "records" | "state" | "partsUntil">,
  protocol: Protocol,
): Replay {
  const byName = new Map<string, LogRecord>();
  const batches: AcceptedBatch[] = [];
  let last: BatchPoint = state.commit;
  for (const record of records) {
    if (record.name !== undefined) byName.set(recordKey(record.name), record);
    const { batch } = record;
    if (batch === undefined || batch.index <= state.commit.index) continue;
    const hasParts = batch.index <= partsUntil;
    assert(
      !hasParts || batch.index === last.index + 1,
      "the log has every batch that the state lacks",
    );
    const parts = (hasParts ? batch.parts : []).map((name) =>
      defined(byName.get(recordKey(name)), "a part logged before its batch"),
    );
    const accepted = protocol.batchOf(record, parts);
    if (hasParts) batches.push(accepted);
    last = accepted;
  }
  return { batches, last };
}
