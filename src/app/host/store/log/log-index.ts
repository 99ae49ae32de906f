import { assert, limits } from "../../../../core/base/index.ts";
import { type LogRecord, type RecordName, recordKey } from "../../../../core/consensus/index.ts";
import { type Position, type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { batchEntry } from "./batch-entry.ts";
import { isBefore } from "./positions.ts";
import { oldPosition, placeEntry } from "./record-index.ts";

/** Places below the horizon that stay in memory, since peers that are a batch behind request their records. */
const servedPlaces = limits.gcRounds;

interface Named {
  readonly name: RecordName;
  readonly position: Position;
}

/** Finds records in the log by name, and knows from which position a restart must read. */
export class LogIndex {
  #of: { readonly state: StateStore; readonly epoch: number };
  /**
   * Place → its records with their positions, down to {@link servedPlaces} below the horizon. Older ones are on disk.
   * Bound: records above the horizon − `servedPlaces`; each batch moves older ones to disk.
   */
  readonly #places = new Map<number, Map<string, Named>>();
  /**
   * Batches that the state has not executed, each with the first log position that it needs. A batch is left out if a
   * later one needs as early a position, so the first entry has the earliest of all. Bound: batches that execution has
   * not reached, as far as none after them needs an earlier log position; execution removes them.
   */
  #unexecuted: { readonly index: number; readonly from: Position }[] = [];
  /** Bound: the batches of one turn; written to the store at its end. */
  #entries: [string, Uint8Array][] = [];

  constructor(state: StateStore) {
    this.#of = { state, epoch: 0 };
  }

  /** Sets the epoch that the records belong to. */
  inEpoch(epoch: number): void {
    this.#of = { ...this.#of, epoch };
  }

  /** Indexes a record. Throws STORAGE_LOG_CORRUPT if it completes a batch and the log lacks a part of that. */
  add({ name, batch }: LogRecord, position: Position): void {
    if (name !== undefined) {
      const place = this.#places.get(name.place) ?? new Map<string, Named>();
      this.#places.set(name.place, place.set(recordKey(name), { name, position }));
    }
    if (batch !== undefined) this.#addBatch(batch, position);
  }

  #addBatch({ index, parts }: NonNullable<LogRecord["batch"]>, record: Position): void {
    assert(index > (this.#unexecuted.at(-1)?.index ?? 0), "batches are logged in their order");
    let from = record;
    const positions = parts.map((name) => {
      const position = this.#known(name);
      if (position === undefined)
        throw new StorageError("STORAGE_LOG_CORRUPT", `the log lacks record ${recordKey(name)}`);
      if (isBefore(position, from)) from = position;
      return position;
    });
    const isCovered = (last = this.#unexecuted.at(-1)): boolean =>
      last !== undefined && !isBefore(last.from, from);
    while (isCovered()) this.#unexecuted.pop();
    this.#unexecuted.push({ index, from });
    this.#entries.push(batchEntry(index, { record, parts: positions }));
  }

  #known(name: RecordName): Position | undefined {
    return this.#places.get(name.place)?.get(recordKey(name))?.position;
  }

  /** Returns the log position of a record, however old it is. */
  positionOf(name: RecordName): Position | undefined {
    return this.#known(name) ?? oldPosition(this.#of, name);
  }

  /**
   * Returns the index entries to write to the store, and drops what memory needs no longer: batches up to `executed`,
   * and places well below `horizon`. `isServing`: peers request records by name from this host.
   */
  take(of: {
    readonly executed: number;
    readonly horizon: number;
    readonly isServing: boolean;
  }): readonly [string, Uint8Array][] {
    const left = this.#unexecuted.findIndex(({ index }) => index > of.executed);
    this.#unexecuted.splice(0, left < 0 ? this.#unexecuted.length : left);
    const entries = this.#entries;
    this.#entries = [];
    for (const [place, records] of this.#places) {
      if (place > of.horizon - servedPlaces) continue;
      if (of.isServing) entries.push(placeEntry(this.#of, place, records.values()));
      this.#places.delete(place);
    }
    return entries;
  }

  /** Returns the first log position that a restart needs; `end` if it needs none. */
  replayFrom(end: Position): Position {
    const from = this.#oldest() ?? end;
    const [unexecuted] = this.#unexecuted;
    return unexecuted !== undefined && isBefore(unexecuted.from, from) ? unexecuted.from : from;
  }

  /** Both maps are in log order, so the first record is the oldest. */
  #oldest(): Position | undefined {
    for (const place of this.#places.values())
      for (const { position } of place.values()) return position;
    return undefined;
  }
}
