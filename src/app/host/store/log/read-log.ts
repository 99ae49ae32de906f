import { detachView, type Result } from "../../../../core/base/index.ts";
import type { LogRecord, Protocol } from "../../../../core/consensus/index.ts";
import { type Position, type RecordLog, StorageError } from "../../../../io/ports/index.ts";
import type { LogIndex } from "./log-index.ts";
import { RestartRecords } from "./restart-records.ts";

/** What a restart reads, and for which host. */
export interface LogReading {
  readonly log: Pick<RecordLog, "scan">;
  readonly from: Position;
  /** It gets every record that is read. */
  readonly index: LogIndex;
  readonly protocol: Protocol;
  /** The last batch that the state has executed. */
  readonly executed: number;
  readonly isWriter: boolean;
}

/** The record's checksum is valid, so this program wrote it. */
function unwrap(record: Result<LogRecord>, isWriter: boolean): LogRecord | undefined {
  if (record.ok) return record.value;
  if (!isWriter) return undefined;
  throw new StorageError(
    "STORAGE_LOG_CORRUPT",
    `a record of the write-ahead log cannot be decoded: ${record.error.detail}`,
  );
}

/**
 * Reads the write-ahead log at a restart. Returns the records to keep in memory, and the index of the last batch.
 *
 * If the state was lost or rewound, the log may skip batches, or go on with a later epoch, which names its parts
 * differently or has another algorithm. Reading stops there, and the host requests the batches from its peers. Throws
 * STORAGE_LOG_CORRUPT if a writer cannot decode a record.
 */
export async function readLog({
  log,
  from,
  index,
  protocol,
  executed,
  isWriter,
}: LogReading): Promise<RestartRecords["all"] & { readonly lastBatch: number }> {
  const records = new RestartRecords(protocol, executed);
  let lastBatch = executed;
  for await (const logged of log.scan(from)) {
    const record = unwrap(protocol.readRecord(logged.type, detachView(logged.bytes)), isWriter);
    if (record === undefined) break;
    const { batch } = record;
    if (batch !== undefined && batch.index > executed) {
      if (batch.index !== lastBatch + 1 || !(isWriter || index.hasParts(batch))) break;
      lastBatch = batch.index;
    }
    index.add(record, logged.position, executed);
    records.add(record);
  }
  return { ...records.all, lastBatch };
}
