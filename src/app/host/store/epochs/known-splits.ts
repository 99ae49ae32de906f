import { equalBytes, limits } from "../../../../core/base/index.ts";
import { bytes, encode, list, read } from "../../../../core/codec/index.ts";
import { stateKeys } from "../../../../core/mirror/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";

const splitsMax = 64;
const splitsShape = list(bytes(limits.bulkBytesMax), splitsMax);

/** Returns the founding documents of the known groups that share this group's history. */
export function readSplits(state: Pick<StateStore, "get">): readonly Uint8Array[] {
  const stored = state.get(stateKeys.splits);
  const wires = stored === undefined ? undefined : read(stored, splitsShape, "splits");
  return wires?.ok ? wires.value : [];
}

/**
 * Stores another founding document. Returns false if it was already known. At the limit it replaces the newest one, so
 * an attacker who founds group after group cannot evict the earlier ones.
 */
export function storeSplit(state: Pick<StateStore, "get" | "write">, wire: Uint8Array): boolean {
  const known = readSplits(state);
  if (known.some((stored) => equalBytes(stored, wire))) return false;
  state.write([[stateKeys.splits, encode([...known.slice(0, splitsMax - 1), wire])]]);
  return true;
}
