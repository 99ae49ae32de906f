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

/** Bytes of a digest that tell the records of a place apart. The receiver of a record checks the whole digest. */
const prefixBytes = 8;
/** Records indexed for one place: one of each writer, and room for the twins of cheaters. */
const recordsMax = 4 * limits.committeeWritersMax;

/** The store that has the index, and the epoch of the records. */
interface IndexOf {
  readonly state: StateStore;
  readonly epoch: number;
}

interface Indexed {
  readonly prefix: string;
  readonly position: Position;
}

const indexedShape: Shape<Indexed> = (value, what) => {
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

function indexedAt({ state, epoch }: IndexOf, place: number): readonly Indexed[] {
  const stored = state.get(logKeys.place(place, epoch));
  const places =
    stored === undefined ? undefined : read(stored, list(indexedShape, recordsMax), "place");
  return places?.ok ? places.value : [];
}

/**
 * Returns the index entry of a place that leaves memory, with the log positions of its records. After a restart, memory
 * may have only some records of a place whose entry was written before, so positions already stored are kept.
 */
export function placeEntry(
  of: IndexOf,
  place: number,
  records: Iterable<{ readonly name: RecordName; readonly position: Position }>,
): [string, Uint8Array] {
  const positions = new Map(indexedAt(of, place).map(({ prefix, position }) => [prefix, position]));
  for (const { name, position } of records)
    if (positions.size < recordsMax) positions.set(prefixOf(name), position);
  const rows: Value[] = [...positions].map(([prefix, { segment, offset }]) => [
    fromHex(prefix),
    segment,
    offset,
  ]);
  return [logKeys.place(place, of.epoch), encode(rows)];
}

/**
 * Returns the log position of a record that left memory, however old. A host must be able to get any record that it
 * needs from an honest host that has it: a cheater's block may reference one from long ago that it showed to nobody
 * else.
 */
export function oldPosition(of: IndexOf, name: RecordName): Position | undefined {
  const prefix = prefixOf(name);
  return indexedAt(of, name.place).find((one) => one.prefix === prefix)?.position;
}
