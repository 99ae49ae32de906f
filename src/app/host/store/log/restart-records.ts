import { limits } from "../../../../core/base/index.ts";
import { type LogRecord, type Protocol, recordKey } from "../../../../core/consensus/index.ts";
import type { HostRecovery } from "../../../../core/replica/index.ts";

/**
 * Collects the records of the write-ahead log that a restart keeps in memory. Any amount of payload may be unexecuted. So
 * it keeps only the parts of the first such batches, if the algorithm does not need the others.
 */
export class RestartRecords {
  readonly #protocol: Pick<Protocol, "isOnlyPart">;
  readonly #executed: number;
  /** Bound: `commitBytesMax` of parts and one batch, and the other records of the log from where reading began. */
  readonly #records: LogRecord[] = [];
  /** Bound: those of the open height, and of rounds that have failed. They may still be ordered. */
  #open: LogRecord[] = [];
  #partBytes = 0;
  #partsUntil: number | undefined;

  constructor(protocol: Pick<Protocol, "isOnlyPart">, executed: number) {
    this.#protocol = protocol;
    this.#executed = executed;
  }

  add(record: LogRecord): void {
    if (this.#protocol.isOnlyPart?.(record) === true) return void this.#open.push(record);
    if (record.batch !== undefined) this.#closeBatch(record.batch);
    this.#records.push(record);
  }

  #closeBatch({ index, parts: names }: NonNullable<LogRecord["batch"]>): void {
    const keys = new Set(names.map(recordKey));
    const isPart = ({ name }: LogRecord): boolean =>
      name !== undefined && keys.has(recordKey(name));
    const parts = this.#open.filter(isPart);
    this.#open = this.#open.filter((record) => !isPart(record));
    if (index <= this.#executed || this.#partsUntil !== undefined) return;
    this.#records.push(...parts);
    for (const { bytes } of parts) this.#partBytes += bytes.length;
    if (this.#partBytes >= limits.commitBytesMax) this.#partsUntil = index;
  }

  get all(): Pick<HostRecovery, "records" | "partsUntil"> {
    return { records: [...this.#records, ...this.#open], partsUntil: this.#partsUntil };
  }
}
