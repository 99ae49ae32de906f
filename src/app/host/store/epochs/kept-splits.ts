import { equalBytes, limits } from "../../../../core/base/index.ts";
import { bytes, encode, list, read } from "../../../../core/codec/index.ts";
import { stateKeys } from "../../../../core/mirror/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";

const splitsMax = 64;
const splitsShape = list(bytes(limits.bulkBytesMax), splitsMax);

/** Returns the founding documents of the known groups with the same past. */
export function splitsIn(state: Pick<StateStore, "get">): readonly Uint8Array[] {
  const stored = state.get(stateKeys.splits);
  const wires = stored === undefined ? undefined : read(stored, splitsShape, "splits");
  return wires?.ok ? wires.value : [];
}

/**
 * Stores another founding document. Returns false if it was known. If there are too many, it replaces the newest one. So
 * the ones before stay, whoever founds group after group.
 */
export function keepSplit(state: Pick<StateStore, "get" | "write">, wire: Uint8Array): boolean {
  const known = splitsIn(state);
  if (known.some((one) => equalBytes(one, wire))) return false;
  state.write([[stateKeys.splits, encode([...known.slice(0, splitsMax - 1), wire])]]);
  return true;
}
