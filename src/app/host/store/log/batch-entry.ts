import { limits } from "../../../../core/base/index.ts";
import {
  encode,
  fields,
  list,
  natural,
  read,
  type Shape,
  type Value,
} from "../../../../core/codec/index.ts";
import type { Position, StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";

/** Positions in the write-ahead log of the record that completes a batch, and of the batch's parts. */
export interface BatchEntry {
  readonly record: Position;
  readonly parts: readonly Position[];
  /** Whether they are positions in the log of {@link PastBatches}. */
  readonly isPast?: boolean;
}

const positionShape: Shape<Position> = (value, what) => {
  const [segment, offset] = fields(2)(value, what);
  return {
    segment: natural()(segment, `${what}.segment`),
    offset: natural()(offset, `${what}.offset`),
  };
};

const batchEntryShape: Shape<BatchEntry> = (value, what) => {
  const [record, parts, past] = fields(2, 1)(value, what);
  return {
    record: positionShape(record, `${what}.record`),
    parts: list(positionShape, limits.commitBlocksMax)(parts, `${what}.parts`),
    isPast: past !== undefined,
  };
};

const positionValue = ({ segment, offset }: Position): Value => [segment, offset];

/** Returns the key and value under which the state store holds the entry of a batch. */
export function encodeBatchEntry(
  index: number,
  { record, parts, isPast = false }: BatchEntry,
): [string, Uint8Array] {
  const value = [positionValue(record), parts.map(positionValue), ...(isPast ? [1] : [])];
  return [logKeys.batch(index), encode(value)];
}

/** Returns the entry of a batch, if the batch is stored. */
export function readBatchEntry(
  state: Pick<StateStore, "get">,
  index: number,
): BatchEntry | undefined {
  const value = state.get(logKeys.batch(index));
  const entry = value && read(value, batchEntryShape, logKeys.batch(index));
  return entry?.ok ? entry.value : undefined;
}

/** Returns the index in a key of {@link logKeys.batch} or {@link logKeys.certificate}. */
export function batchIndexInKey(key: string): number {
  return Number.parseInt(key.slice(key.indexOf("/") + 1), 16);
}
