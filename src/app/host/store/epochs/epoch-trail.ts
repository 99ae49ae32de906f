import { join } from "node:path";
import { concatBytes, equalBytes } from "../../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../../core/committee/index.ts";
import { keySpaces, stateKeys } from "../../../../core/mirror/index.ts";
import {
  type FileSystem,
  type Position,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../../io/ports/index.ts";
import { openRecordLog } from "../../../../io/storage/index.ts";
import { batchEntryOf } from "../log/batch-entry.ts";
import { isBefore, positionBytes, positionOf } from "../log/positions.ts";
import { isAt, type StoredStage, stageBytes, stageOfBytes } from "./stored-stage.ts";

/** Name of the trail's directory. Its positions are those of the log beside it, so it is removed with that. */
export const trailName = "epochs";

/** A stage that this host entered, and the log position from which the records belong to it. */
export interface Entered extends StoredStage {
  readonly from: Position;
}

/** What a host needs beside its log and its snapshots to rebuild its state after the first epoch. */
export interface Trail {
  /** Oldest first. The stage of the genesis begins with the log, and is not among them. */
  readonly entered: readonly Entered[];
  /** Entries of the state store that the order does not determine: hops, a contest, and decisions on contests. */
  readonly entries: ReadonlyMap<string, Uint8Array>;
}

/**
 * Record types. `entered` has a position and a stage. `entry` has the length of a key in one byte, the key and its value;
 * an empty value removes the key. `void` cancels all records before it.
 */
const types = { entered: 1, entry: 2, void: 3 } as const;
const beginning = positionOf(undefined);
const positionLength = positionBytes(beginning).length;
const none: Trail = { entered: [], entries: new Map() };

type Row = readonly [type: number, bytes: Uint8Array];

/** Keeps the {@link Trail} of a data directory, in a small log of its own. */
export class EpochTrail {
  readonly #files: FileSystem;
  readonly #directory: string;
  #known: Trail | undefined;
  /** How far the log is known to be durable. */
  #end = beginning;

  constructor(files: FileSystem, dataDirectory: string) {
    this.#files = files;
    this.#directory = join(dataDirectory, trailName);
  }

  /** Returns what is stored. Throws STORAGE_*. */
  async read(): Promise<Trail> {
    this.#known ??= await this.#load();
    return this.#known;
  }

  async #load(): Promise<Trail> {
    const names = await this.#files.readdir(this.#directory).catch((error: unknown) => {
      if ((error as { code?: unknown }).code === "ENOENT") return [];
      throw this.#failure(error);
    });
    return names.length === 0 ? none : this.#with(trailIn);
  }

  /**
   * Records durably that the log belongs to `network` from a position on. Call it before the first record of that stage
   * is logged. It adds what `state` knows and the trail lacks: an earlier release kept none. Throws STORAGE_*.
   */
  async enter(
    network: Network,
    { from, state }: { readonly from: Position; readonly state: StateStore },
  ): Promise<void> {
    const rows = missingRows(await this.read(), { network, from, state });
    if (rows.length === 0) return;
    this.#known = await this.#with(async (log) => {
      for (const [type, bytes] of rows) log.append(type, bytes);
      await log.sync();
      return trailIn(log);
    });
  }

  async #with<T>(work: (log: RecordLog) => Promise<T>): Promise<T> {
    try {
      const options = { directory: this.#directory, durable: this.#end, files: this.#files };
      const log = await openRecordLog(options);
      const result = await work(log).finally(() => log.close());
      this.#end = log.end;
      return result;
    } catch (error) {
      throw this.#failure(error);
    }
  }

  #failure(cause: unknown): unknown {
    if (!(cause instanceof Error) || cause instanceof StorageError) return cause;
    const why = `cannot open ${this.#directory}: ${cause.message}; repair the disk or its permissions and start again`;
    return new StorageError("STORAGE_OPEN_FAILED", why, { cause });
  }
}

async function trailIn(log: RecordLog): Promise<Trail> {
  let entered: Entered[] = [];
  const entries = new Map<string, Uint8Array>();
  for await (const { type, bytes } of log.scan(beginning)) {
    if (type === types.entered) {
      entered.push({ ...stageOfBytes(bytes.subarray(positionLength)), from: positionOf(bytes) });
    } else if (type === types.entry) {
      const end = 1 + (bytes[0] ?? 0);
      entries.set(Buffer.from(bytes.subarray(1, end)).toString(), bytes.subarray(end));
    } else if (type === types.void) {
      entered = [];
      entries.clear();
    }
  }
  return { entered, entries: new Map([...entries].filter(([, value]) => value.length > 0)) };
}

/**
 * Returns the records that make a trail end in `network`. Entries come first, so that each stage has the hops that lead
 * to it.
 */
function missingRows(
  trail: Trail,
  of: { readonly network: Network; readonly from: Position; readonly state: StateStore },
): readonly Row[] {
  const { network, from, state } = of;
  const lineage = lineageOf(network);
  const last = trail.entered.at(-1);
  const at = last === undefined ? 0 : lineage.findIndex((one) => isAt(last, one));
  const isElsewhere =
    last !== undefined &&
    isAt(last, network) &&
    !equalBytes(positionBytes(last.from), positionBytes(from));
  // The host went back, and will log records of an earlier stage behind those of a later one.
  if (at < 0 || isElsewhere) return [[types.void, new Uint8Array(0)], ...missingRows(none, of)];
  const entered = lineage.slice(at + 1).flatMap((stage, i, later): Row[] => {
    const start = stage === network ? from : firstPosition(state, stage, later[i + 1]);
    return start ? [[types.entered, concatBytes([positionBytes(start), stageBytes(stage)])]] : [];
  });
  return [...changedEntries(trail, state), ...entered];
}

function* changedEntries({ entries }: Trail, state: StateStore): Generator<Row> {
  const nothing = new Uint8Array(0);
  const hops = state.range({ start: `${keySpaces.hop}/`, end: `${keySpaces.hop}0` });
  const contests = [stateKeys.contested, stateKeys.decided].map(
    (key) => [key, state.get(key) ?? nothing] as const,
  );
  for (const [key, value] of [...hops, ...contests])
    if (!equalBytes(entries.get(key) ?? nothing, value))
      yield [types.entry, concatBytes([Uint8Array.of(key.length), Buffer.from(key), value])];
}

/** Returns the first log position that the batches of an ended stage need; `undefined` if the log has none of them. */
function firstPosition(
  state: StateStore,
  stage: Network,
  next: Network | undefined,
): Position | undefined {
  const [start, end] = [stage, next].map((one) => (one?.parent?.at.commit.index ?? 0) + 1);
  let first: Position | undefined;
  for (let index = start ?? 0; index < (end ?? 0); index++) {
    const entry = batchEntryOf(state, index);
    if (entry === undefined || entry.isPast === true) break;
    for (const position of [entry.record, ...entry.parts])
      if (first === undefined || isBefore(position, first)) first = position;
  }
  return first;
}
