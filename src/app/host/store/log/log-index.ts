import { assert, limits } from "../../../../core/base/index.ts";
import { type LogRecord, type RecordName, recordKey } from "../../../../core/consensus/index.ts";
import { type Position, type StateStore, StorageError } from "../../../../io/ports/index.ts";
import { encodeBatchEntry } from "./batch-entry.ts";
import { isBefore } from "./positions.ts";
import { encodeRoundEntry, findStoredPositions } from "./record-index.ts";

/** Rounds below the horizon that stay in memory, since peers that are one batch behind request their records. */
const servedRounds = (): number => limits.gcRounds;

interface NamedPosition {
  readonly name: RecordName;
  readonly position: Position;
}

/**
 * Finds records in the write-ahead log by name, and tracks the position from which a restart must read. A "round" here
 * is a record's position in the consensus algorithm's sequence: a DAG round, or a PBFT sequence number.
 */
export class LogIndex {
  #scope: { readonly state: StateStore; readonly epoch: number };
  /**
   * Maps each round to its records and their positions. Bound: the rounds down to {@link servedRounds} below the
   * horizon; each batch moves older ones to the state store.
   */
  readonly #rounds = new Map<number, Map<string, NamedPosition>>();
  /**
   * Batches that the state has not executed, each with the first log position that it needs. A batch is left out if a
   * later one needs an equally early position, so the first entry has the earliest of all. Bound: at most the
   * unexecuted batches; execution removes them.
   */
  #unexecuted: { readonly index: number; readonly from: Position }[] = [];
  /** Bound: the batches of one loop iteration, which writes them to the state store when it ends. */
  #entries: [string, Uint8Array][] = [];

  /** The record of a writer's newest batch. A restart needs it, even if all its parts are far below the horizon. */
  #lastBatch: Position | undefined;

  constructor(state: StateStore) {
    this.#scope = { state, epoch: 0 };
  }

  /** Sets the epoch that the records belong to. */
  setEpoch(epoch: number): void {
    this.#scope = { ...this.#scope, epoch };
  }

  /** Indexes a record. Throws STORAGE_LOG_CORRUPT if it completes a batch after `executed` of which the log lacks a part. */
  add({ name, batch }: LogRecord, position: Position, executed = 0): void {
    if (name !== undefined) {
      const records = this.#rounds.get(name.place) ?? new Map<string, NamedPosition>();
      // PBFT logs a batch when it is proposed and when it is accepted. A restart needs what lies between.
      if (!records.has(recordKey(name))) records.set(recordKey(name), { name, position });
      this.#rounds.set(name.place, records);
    }
    if (batch === undefined) return;
    this.#lastBatch = position;
    // Parts of an executed batch may be logged before the position where reading began.
    if (batch.index > executed) this.#addBatch(batch, position);
  }

  #addBatch({ index, parts }: NonNullable<LogRecord["batch"]>, record: Position): void {
    assert(index > (this.#unexecuted.at(-1)?.index ?? 0), "batches are logged in their order");
    let from = record;
    const positions = parts.map((name) => {
      const position = this.#positionInMemory(name);
      if (position === undefined)
        throw new StorageError("STORAGE_LOG_CORRUPT", `the log lacks record ${recordKey(name)}`);
      if (isBefore(position, from)) from = position;
      return position;
    });
    const isCovered = (last = this.#unexecuted.at(-1)): boolean =>
      last !== undefined && !isBefore(last.from, from);
    while (isCovered()) this.#unexecuted.pop();
    this.#unexecuted.push({ index, from });
    this.#entries.push(encodeBatchEntry(index, { record, parts: positions }));
  }

  /** Whether all parts of a batch are indexed. */
  hasParts({ parts }: NonNullable<LogRecord["batch"]>): boolean {
    return parts.every((name) => this.#positionInMemory(name) !== undefined);
  }

  #positionInMemory(name: RecordName): Position | undefined {
    return this.#rounds.get(name.place)?.get(recordKey(name))?.position;
  }

  /** Whether {@link take} has entries of batches. */
  get hasEntries(): boolean {
    return this.#entries.length > 0;
  }

  /** Returns the log positions that may hold a record, however old it is. */
  positionsOf(name: RecordName): readonly Position[] {
    const position = this.#positionInMemory(name);
    return position === undefined ? findStoredPositions(this.#scope, name) : [position];
  }

  /**
   * Returns the index entries to write to the store, and drops from memory the batches up to `executed` and the rounds
   * well below `horizon`. `isServing`: peers request records by name from this host.
   */
  take(options: {
    readonly executed: number;
    readonly horizon: number;
    readonly isServing: boolean;
  }): readonly [string, Uint8Array][] {
    const firstUnexecuted = this.#unexecuted.findIndex(({ index }) => index > options.executed);
    this.#unexecuted.splice(0, firstUnexecuted < 0 ? this.#unexecuted.length : firstUnexecuted);
    if (!options.isServing) this.#lastBatch = undefined;
    const entries = this.#entries;
    this.#entries = [];
    for (const [round, records] of this.#rounds) {
      if (round > options.horizon - servedRounds()) continue;
      if (options.isServing) entries.push(encodeRoundEntry(this.#scope, round, records.values()));
      this.#rounds.delete(round);
    }
    return entries;
  }

  /** Returns the first log position that a restart needs; `end` if it needs none. */
  replayFrom(end: Position): Position {
    let from = end;
    for (const needed of [this.#oldest(), this.#unexecuted[0]?.from, this.#lastBatch])
      if (needed !== undefined && isBefore(needed, from)) from = needed;
    return from;
  }

  /** Both maps are in log order, so the first record is the oldest. */
  #oldest(): Position | undefined {
    for (const records of this.#rounds.values())
      for (const { position } of records.values()) return position;
    return undefined;
  }
}
