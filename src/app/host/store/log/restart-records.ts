import { limits } from "../../../../core/base/index.ts";
import { type LogRecord, type Protocol, recordKey } from "../../../../core/consensus/index.ts";
import type { HostRecovery } from "../../../../core/replica/index.ts";

/** The unexecuted batches that a restart keeps in memory, and the newest batches whose other records it keeps. */
const batchesMax = { replayed: 256, newest: 16 };

const placeOf = ({ batch, name }: LogRecord): number => batch?.index ?? name?.place ?? Infinity;

/**
 * Collects the records of the write-ahead log that a restart keeps in memory. Any number of batches may be unexecuted. So
 * it keeps only the first of them and the end of the log, if the algorithm does not need the rest.
 */
export class RestartRecords {
  readonly #protocol: Pick<Protocol, "isOnlyPart">;
  readonly #executed: number;
  /** Bound: `#replayed`, and the records of twice `batchesMax.newest` batches; the log's if there is no `isOnlyPart`. */
  #records: LogRecord[] = [];
  /** Bound: the records of `batchesMax.replayed` batches, with `commitBytesMax` of parts and one batch. */
  readonly #replayed = new Set<LogRecord>();
  /** Bound: the parts that were proposed for the batches that are not decided yet. */
  #open: LogRecord[] = [];
  #partBytes = 0;
  #partsUntil: number | undefined;

  constructor(protocol: Pick<Protocol, "isOnlyPart">, executed: number) {
    this.#protocol = protocol;
    this.#executed = executed;
  }

  add(record: LogRecord): void {
    const isPart = this.#protocol.isOnlyPart?.(record);
    if (isPart === true) this.#open.push(record);
    else if (isPart === undefined || record.batch === undefined) this.#records.push(record);
    else this.#addBatch(record, record.batch);
  }

  #addBatch(record: LogRecord, { index, parts: names }: NonNullable<LogRecord["batch"]>): void {
    const keys = new Set(names.map(recordKey));
    const isPart = ({ name }: LogRecord): boolean =>
      name !== undefined && keys.has(recordKey(name));
    const parts = this.#open.filter(isPart);
    // The content of a failed round may still be ordered in one of the next batches.
    for (const one of this.#open)
      if (placeOf(one) <= index && !isPart(one)) this.#records.push(one);
    this.#open = this.#open.filter((one) => placeOf(one) > index);
    if (index % batchesMax.newest === 0) this.#dropUpTo(index - batchesMax.newest);
    if (index <= this.#executed || this.#partsUntil !== undefined)
      return void this.#records.push(record);
    for (const one of [...parts, record]) {
      this.#records.push(one);
      this.#replayed.add(one);
    }
    for (const { bytes } of parts) this.#partBytes += bytes.length;
    if (this.#partBytes >= limits.commitBytesMax || index - this.#executed >= batchesMax.replayed)
      this.#partsUntil = index;
  }

  /** The last record of each type stays: one says that the writer is recovering, and is not repeated while it only follows. */
  #dropUpTo(place: number): void {
    const lastOfType = new Map(this.#records.map((one) => [one.type, one]));
    this.#records = this.#records.filter(
      (one) => this.#replayed.has(one) || placeOf(one) > place || lastOfType.get(one.type) === one,
    );
  }

  get all(): Pick<HostRecovery, "records" | "partsUntil"> {
    return { records: [...this.#records, ...this.#open], partsUntil: this.#partsUntil };
  }
}
