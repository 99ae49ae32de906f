import { bigEndian, readBigEndian } from "../../../../core/base/index.ts";
import type { Position } from "../../../../io/ports/index.ts";

/** Encodes a log position for the state store. */
export function encodeLogPosition({ segment, offset }: Position): Uint8Array {
  return Buffer.concat([bigEndian(segment, 4), bigEndian(offset, 6)]);
}

/** Decodes a log position. Returns the beginning of the log if none was stored. */
export function decodeLogPosition(bytes: Uint8Array | undefined): Position {
  if (bytes === undefined) return { segment: 0, offset: 0 };
  return {
    segment: readBigEndian(bytes.subarray(0, 4)),
    offset: readBigEndian(bytes.subarray(4, 10)),
  };
}

/** Whether `a` comes before `b` in their log. */
export function isBefore(a: Position, b: Position): boolean {
  return a.segment < b.segment || (a.segment === b.segment && a.offset < b.offset);
}
