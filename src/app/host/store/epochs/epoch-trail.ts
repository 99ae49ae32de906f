import { join } from "node:path";
import { concatBytes, equalBytes } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { keySpaces, stateKeys } from "../../../../core/mirror/index.ts";
import { listIfPresent } from "../../../../io/files/index.ts";
import {
  type FileSystem,
  type Position,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../../io/ports/index.ts";
import { openRecordLog } from "../../../../io/storage/index.ts";
import { readBatchEntry } from "../log/batch-entry.ts";
import { decodeLogPosition, encodeLogPosition, isBefore } from "../log/positions.ts";
import {
  decodeGroupEpoch,
  encodeGroupEpoch,
  type GroupEpoch,
  isSameGroupEpoch,
} from "./group-epoch.ts";

/** Name of the trail's directory. The trail stores positions in the write-ahead log, so it is useless without that. */
export const trailDirectoryName = "epochs";

/** An epoch that this host entered, and the position in the write-ahead log at which its records begin. */
export interface EnteredEpoch extends GroupEpoch {
  readonly from: Position;
}

/** What a host needs, besides its write-ahead log and its snapshots, to rebuild its state after the first epoch. */
export interface EpochTrailData {
  /** Oldest first. The genesis epoch begins with the write-ahead log, and is not listed. */
  readonly entered: readonly EnteredEpoch[];
  /**
   * Entries of the state store that execution cannot reproduce: hops, a contested refounding, and decisions on those.
   */
  readonly entries: ReadonlyMap<string, Uint8Array>;
}

/**
 * Record types. `entered` has a position, a group and an epoch. `entry` has the length of a key in one byte, the key
 * and its value; an empty value removes the key. `void` cancels all records before it.
 */
const recordTypes = { entered: 1, entry: 2, void: 3 } as const;
const logStart = decodeLogPosition(undefined);
const positionLength = encodeLogPosition(logStart).length;
const emptyTrail: EpochTrailData = { entered: [], entries: new Map() };

type TrailRecord = readonly [type: number, bytes: Uint8Array];

/** Stores the {@link EpochTrailData} of a data directory, in a small record log of its own. */
export class EpochTrail {
  readonly #files: FileSystem;
  readonly #directory: string;
  #cached: EpochTrailData | undefined;
  /** How far the trail's log is known to be durable. */
  #end = logStart;

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#directory = join(dataDirectory, trailDirectoryName);
  }

  /** Returns the stored trail. Throws STORAGE_*. */
  async read(): Promise<EpochTrailData> {
    this.#cached ??= await this.#load();
    return this.#cached;
  }

  async #load(): Promise<EpochTrailData> {
    const names = await listIfPresent(this.#directory, this.#files).catch((error: unknown) => {
      throw this.#toStorageError(error);
    });
    return names.length === 0 ? emptyTrail : this.#withLog(readTrail);
  }

  /**
   * Records durably that the write-ahead log belongs to `network` from a position on. Call it before the first record
   * of that epoch is logged. It also adds what `state` has and the trail lacks, because earlier releases kept no trail.
   * Throws STORAGE_*.
   */
  async enter(
    network: Network,
    { from, state }: { readonly from: Position; readonly state: StateStore },
  ): Promise<void> {
    const records = missingRecords(await this.read(), { network, from, state });
    if (records.length === 0) return;
    this.#cached = await this.#withLog(async (log) => {
      for (const [type, bytes] of records) log.append(type, bytes);
      await log.sync();
      return readTrail(log);
    });
  }

  async #withLog<T>(work: (log: RecordLog) => Promise<T>): Promise<T> {
    try {
      const options = { directory: this.#directory, durable: this.#end, files: this.#files };
      const log = await openRecordLog(options);
      const result = await work(log).finally(() => log.close());
      this.#end = log.end;
      return result;
    } catch (error) {
      throw this.#toStorageError(error);
    }
  }

  #toStorageError(cause: unknown): unknown {
    if (!(cause instanceof Error) || cause instanceof StorageError) return cause;
    const message = `cannot open ${this.#directory}: ${cause.message}; repair the disk or its permissions and start again`;
    return new StorageError("STORAGE_OPEN_FAILED", message, { cause });
  }
}

async function readTrail(log: RecordLog): Promise<EpochTrailData> {
  let entered: EnteredEpoch[] = [];
  const entries = new Map<string, Uint8Array>();
  for await (const { type, bytes } of log.scan(logStart)) {
    if (type === recordTypes.entered) {
      entered.push({
        ...decodeGroupEpoch(bytes.subarray(positionLength)),
        from: decodeLogPosition(bytes),
      });
    } else if (type === recordTypes.entry) {
      const end = 1 + (bytes[0] ?? 0);
      entries.set(Buffer.from(bytes.subarray(1, end)).toString(), bytes.subarray(end));
    } else if (type === recordTypes.void) {
      entered = [];
      entries.clear();
    }
  }
  return { entered, entries: new Map([...entries].filter(([, value]) => value.length > 0)) };
}

/**
 * Returns the records that make a trail end in `network`. Entries come first, so that each epoch is preceded by the
 * hops that lead to it.
 */
function missingRecords(
  trail: EpochTrailData,
  target: { readonly network: Network; readonly from: Position; readonly state: StateStore },
): readonly TrailRecord[] {
  const { network, from, state } = target;
  const lineage = lineageOf(network);
  const last = trail.entered.at(-1);
  const lastIndex =
    last === undefined ? 0 : lineage.findIndex((candidate) => isSameGroupEpoch(last, candidate));
  const hasOtherStart =
    last !== undefined &&
    isSameGroupEpoch(last, network) &&
    !equalBytes(encodeLogPosition(last.from), encodeLogPosition(from));
  // The host was rewound, and will log records of an earlier epoch after those of a later one.
  if (lastIndex < 0 || hasOtherStart)
    return [[recordTypes.void, new Uint8Array(0)], ...missingRecords(emptyTrail, target)];
  const entered = lineage.slice(lastIndex + 1).flatMap((epoch, i, later): TrailRecord[] => {
    const start = epoch === network ? from : firstPosition(state, epoch, later[i + 1]);
    return start
      ? [[recordTypes.entered, concatBytes([encodeLogPosition(start), encodeGroupEpoch(epoch)])]]
      : [];
  });
  return [...changedEntries(trail, state), ...entered];
}

function* changedEntries({ entries }: EpochTrailData, state: StateStore): Generator<TrailRecord> {
  const empty = new Uint8Array(0);
  const hops = state.range({ start: `${keySpaces.hop}/`, end: `${keySpaces.hop}0` });
  const contests = [stateKeys.contested, stateKeys.decided].map(
    (key) => [key, state.get(key) ?? empty] as const,
  );
  for (const [key, value] of [...hops, ...contests])
    if (!equalBytes(entries.get(key) ?? empty, value))
      yield [recordTypes.entry, concatBytes([Uint8Array.of(key.length), Buffer.from(key), value])];
}

/** Returns the first log position that the batches of an ended epoch need; `undefined` if the log has none of them. */
function firstPosition(
  state: StateStore,
  epoch: Network,
  next: Network | undefined,
): Position | undefined {
  const [start, end] = [epoch, next].map(
    (candidate) => (candidate?.parent?.at.commit.index ?? 0) + 1,
  );
  let first: Position | undefined;
  for (let index = start ?? 0; index < (end ?? 0); index++) {
    const entry = readBatchEntry(state, index);
    if (entry === undefined || entry.isPast === true) break;
    for (const position of [entry.record, ...entry.parts])
      if (first === undefined || isBefore(position, first)) first = position;
  }
  return first;
}
