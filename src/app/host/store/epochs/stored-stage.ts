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
export interface StoredStage {
  readonly group: Digest;
  readonly epoch: number;
}

/** Returns the group and epoch that the data of a state store belong to; `undefined` for an empty store. */
export function stageIn(state: Pick<StateStore, "get">): StoredStage | undefined {
  const bound = state.get(logKeys.group);
  return bound && stageOfBytes(bound);
}

/** The reverse of {@link stageBytes}. */
export function stageOfBytes(bound: Uint8Array): StoredStage {
  const epoch = bound.length > 32 ? readBigEndian(bound.subarray(32)) : 0;
  return { group: toHex(bound.subarray(0, 32)) as Digest, epoch };
}

/** Encodes a stage for the state store. */
export function stageBytes({ group, epoch }: StoredStage): Uint8Array {
  return concatBytes([fromHex(group), ...(epoch === 0 ? [] : [bigEndian(epoch, 6)])]);
}

/** Whether both are the same group in the same epoch. */
export function isAt(stage: StoredStage, { group, epoch }: StoredStage): boolean {
  return stage.group === group && stage.epoch === epoch;
}
