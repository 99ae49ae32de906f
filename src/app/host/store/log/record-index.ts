import { fromHex, limits, toHex } from "../../../../core/base/index.ts";
import {
  encode,
  exactBytes,
  fields,
  list,
  natural,
  read,
  type Shape,
  type Value,
} from "../../../../core/codec/index.ts";
import type { RecordName } from "../../../../core/consensus/index.ts";
import type { Position, StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";

/** Bytes of a digest that the index keeps. A faulty writer can make two records with the same prefix. */
const prefixBytes = 8;
/** Most records indexed for one round: one per writer, plus capacity for the equivocations of Byzantine writers. */
const recordsMax = 4 * limits.committeeWritersMax;

/** The store that holds the index, and the epoch of the records. */
interface IndexScope {
  readonly state: StateStore;
  readonly epoch: number;
}

interface IndexedRecord {
  readonly prefix: string;
  readonly position: Position;
}

const indexedShape: Shape<IndexedRecord> = (value, what) => {
  const [prefix, segment, offset] = fields(3)(value, what);
  return {
    prefix: toHex(exactBytes(prefixBytes)(prefix, `${what}.prefix`)),
    position: {
      segment: natural()(segment, `${what}.segment`),
      offset: natural()(offset, `${what}.offset`),
    },
  };
};

const prefixOf = ({ digest }: Pick<RecordName, "digest">): string =>
  digest.slice(0, 2 * prefixBytes);

function readRoundIndex({ state, epoch }: IndexScope, round: number): readonly IndexedRecord[] {
  const stored = state.get(logKeys.round(round, epoch));
  const decoded =
    stored === undefined ? undefined : read(stored, list(indexedShape, recordsMax), "index");
  return decoded?.ok ? decoded.value : [];
}

/**
 * Returns the index entry of a round that leaves memory, with the log positions of its records. After a restart, memory
 * may have only some records of a round whose entry was written before, so positions already stored are kept.
 */
export function encodeRoundEntry(
  scope: IndexScope,
  round: number,
  records: Iterable<{ readonly name: RecordName; readonly position: Position }>,
): [string, Uint8Array] {
  const added = [...records].map(({ name, position }) => ({ prefix: prefixOf(name), position }));
  const byPosition = new Map(
    [...readRoundIndex(scope, round), ...added].map((record) => [
      `${record.position.segment}:${record.position.offset}`,
      record,
    ]),
  );
  const rows: Value[] = [...byPosition.values()]
    .slice(0, recordsMax)
    .map(({ prefix, position: { segment, offset } }) => [fromHex(prefix), segment, offset]);
  return [logKeys.round(round, scope.epoch), encode(rows)];
}

/**
 * Returns the log positions that may hold a record that left memory, newest first. A host must be able to get any record
 * that it needs from an honest host that has it: a Byzantine writer's block may reference a very old block that it sent
 * to no other host.
 */
export function findStoredPositions(scope: IndexScope, name: RecordName): Position[] {
  return readRoundIndex(scope, name.place)
    .filter(({ prefix }) => prefix === prefixOf(name))
    .map(({ position }) => position)
    .reverse();
}
