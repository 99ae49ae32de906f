import { limits } from "../../../../core/base/index.ts";
import type { Protocol, RecordName } from "../../../../core/consensus/index.ts";
import type { RecordLog } from "../../../../io/ports/index.ts";
import type { LogIndex } from "./log-index.ts";

interface RecordSources {
  /** Finds records that are still in memory. */
  readonly recent: (name: RecordName) => Uint8Array | undefined;
  readonly protocol: Protocol;
  readonly index: LogIndex;
  readonly log: RecordLog;
}

/**
 * Returns those of the named records that are stored, reading up to `fetchBytesMax`. A name must match in full: the
 * requester would drop any other record and ask again, so a faulty writer could fill its links with honest responses.
 */
export async function readNamedRecords(
  names: readonly RecordName[],
  sources: RecordSources,
): Promise<Uint8Array[]> {
  const records: Uint8Array[] = [];
  let readBytes = 0;
  for (const name of names)
    for await (const { bytes, isMatch } of candidates(name, sources)) {
      if (readBytes > 0 && readBytes + bytes.length > limits.fetchBytesMax) return records;
      readBytes += bytes.length;
      if (!isMatch) continue;
      records.push(bytes);
      break;
    }
  return records;
}

async function* candidates(
  name: RecordName,
  { recent, protocol, index, log }: RecordSources,
): AsyncGenerator<{ readonly bytes: Uint8Array; readonly isMatch: boolean }> {
  const inMemory = recent(name);
  if (inMemory !== undefined) return yield { bytes: inMemory, isMatch: true };
  for (const position of index.positionsOf(name)) {
    const { type, bytes } = await log.read(position);
    const record = protocol.readRecord(type, bytes);
    const found = record.ok ? record.value.name : undefined;
    yield { bytes, isMatch: found?.digest === name.digest && found.author === name.author };
  }
}
