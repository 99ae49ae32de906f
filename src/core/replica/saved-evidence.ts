import { assert, limits } from "../base/index.ts";
import { bytes, encode, list, read } from "../codec/index.ts";

/** Proofs of misbehaviour that this host saves across restarts, because they are not ordered yet. */
export type SavedEvidence = readonly Uint8Array[];

/** Most proofs that are saved, and their total bytes. The others are lost unless they are found again. */
const savedMax = 64;
const savedBytesMax = 4 * limits.evidenceBytesMax;

export function encodeSavedEvidence(proofs: SavedEvidence): Uint8Array {
  const saved: Uint8Array[] = [];
  let total = 0;
  for (const wire of proofs) {
    assert(wire.length <= limits.evidenceBytesMax, "what is kept can be read back");
    total += wire.length;
    if (saved.length === savedMax || total > savedBytesMax) break;
    saved.push(wire);
  }
  return encode(saved);
}

/** Reads what {@link encodeSavedEvidence} wrote. Unreadable data counts as empty. */
export function decodeSavedEvidence(stored: Uint8Array | undefined): SavedEvidence {
  if (stored === undefined) return [];
  const decoded = read(stored, list(bytes(limits.evidenceBytesMax), savedMax), "found evidence");
  return decoded.ok ? decoded.value : [];
}
