import {
  bigEndian,
  concatBytes,
  type Digest,
  fromHex,
  readBigEndian,
  toHex,
} from "../../../../core/base/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import { logKeys } from "../keys.ts";

/** A group in one of its epochs. */
export interface GroupEpoch {
  readonly group: Digest;
  readonly epoch: number;
}

/** Returns the group and epoch that the data of a state store belong to; `undefined` for an empty store. */
export function readGroupEpoch(state: Pick<StateStore, "get">): GroupEpoch | undefined {
  const bytes = state.get(logKeys.group);
  return bytes && decodeGroupEpoch(bytes);
}

/** The inverse of {@link encodeGroupEpoch}. */
export function decodeGroupEpoch(bytes: Uint8Array): GroupEpoch {
  const epoch = bytes.length > 32 ? readBigEndian(bytes.subarray(32)) : 0;
  return { group: toHex(bytes.subarray(0, 32)) as Digest, epoch };
}

/** Encodes a group and epoch for the state store. */
export function encodeGroupEpoch({ group, epoch }: GroupEpoch): Uint8Array {
  return concatBytes([fromHex(group), ...(epoch === 0 ? [] : [bigEndian(epoch, 6)])]);
}

/** Whether both are the same group in the same epoch. */
export function isSameGroupEpoch(other: GroupEpoch, { group, epoch }: GroupEpoch): boolean {
  return other.group === group && other.epoch === epoch;
}
