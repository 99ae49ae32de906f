// What a host sends to those that catch up, besides batches (`follow-service.ts`).

import { type Digest, limits } from "../../../core/base/index.ts";
import { encode } from "../../../core/codec/index.ts";
import { inclusionProof } from "../../../core/crypto/index.ts";
import { encodeOffer } from "../../../core/proof/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import {
  type Archive,
  type CertifiedHead,
  certifiedSnapshotRecord,
  type HostStore,
  readHops,
  readOfferedSnapshot,
} from "../store/index.ts";

/** Returns the hops (epoch-change proofs) out of the epoch `from` and later ones, as many as fit a response. */
export function hopsResponse(
  state: StateStore,
  query: { readonly group: Digest; readonly from: number; readonly limit?: number | undefined },
): Uint8Array {
  const { group, from, limit = limits.hopsAtOnce } = query;
  const hops: Uint8Array[] = [];
  let bytes = 0;
  for (const wire of readHops(state, { group }, from)) {
    // With room for the CBOR headers.
    bytes += wire.length + 8;
    if (hops.length >= Math.min(limit, limits.hopsAtOnce) || bytes > limits.syncBytesMax) break;
    hops.push(wire);
  }
  return encode(hops);
}

/**
 * Returns the proof that the offered snapshot belongs to the network; `undefined` if there is none. A host whose
 * checkpoint does not include it, as after a rebuild, returns the proof that it has stored.
 */
export async function snapshotOffer(
  {
    store,
    archive,
  }: { readonly store: Pick<HostStore, "state" | "snapshots">; readonly archive: Archive },
  { group, head }: { readonly group: Digest; readonly head: CertifiedHead | undefined },
): Promise<Uint8Array | undefined> {
  const stored = readOfferedSnapshot(store.state);
  if (stored === undefined) return undefined;
  const size = head?.due.size ?? 0;
  const certified = certifiedSnapshotRecord(store.state, { epoch: stored.epoch, size });
  const leaf = certified && archive.leaf(certified.leaf);
  if (head === undefined || certified === undefined || leaf === undefined)
    return store.snapshots.readOffer(stored.digest);
  const hashes = inclusionProof(certified.leaf, size, archive.hashes);
  return encodeOffer({ group, leafIndex: certified.leaf, leaf, hashes, note: head.note });
}
