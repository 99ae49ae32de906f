import type { Digest } from "../base/index.ts";
import type { SnapshotRef } from "../committee/index.ts";
import type { OfferedSnapshot, TransferProgress } from "./contract.ts";
import type { Pace } from "./pace.ts";

interface Transfer {
  readonly snapshot: OfferedSnapshot;
  readonly total: number;
  /** Bound: `snapshotPiecesMax`, from a list that a quorum has named. */
  readonly missing: Map<Digest, SnapshotRef>;
}

/**
 * The snapshots that are being fetched, and who is fetching which piece. Each visit works on the snapshot that its own
 * source offers, so no source can commit the host to one that the others do not have.
 */
export class SnapshotTransfers {
  /** Bound: the snapshots of the open visits, and the newest one; see {@link retain}. */
  readonly #transfers = new Map<Digest, Transfer>();
  /** Piece → the request that asked for it last. Bound: the pieces of the open requests. */
  readonly #open = new Map<Digest, { readonly id: number; readonly sinceMs: number }>();

  /** Progress of the newest snapshot; `undefined` if none is being fetched. */
  get progress(): TransferProgress | undefined {
    const newest = this.#newest;
    return newest && { pieces: newest.total - newest.missing.size, total: newest.total };
  }

  get #newest(): Transfer | undefined {
    return [...this.#transfers.values()].sort((a, b) => b.snapshot.epoch - a.snapshot.epoch)[0];
  }

  /** The number of pieces that are not stored; `undefined` while the list of pieces is unknown. */
  missingCount({ digest }: SnapshotRef): number | undefined {
    return this.#transfers.get(digest)?.missing.size;
  }

  begin(snapshot: OfferedSnapshot, missing: readonly SnapshotRef[], total: number): void {
    if (this.#transfers.has(snapshot.digest)) return;
    const byDigest = new Map(missing.map((piece) => [piece.digest, piece]));
    this.#transfers.set(snapshot.digest, { snapshot, total, missing: byDigest });
  }

  forget({ digest }: SnapshotRef): void {
    this.#transfers.delete(digest);
  }

  /** Forgets the snapshots that execution has reached, and older ones than the newest that no visit is working on. */
  retain(executed: number, isInUse: (digest: Digest) => boolean): void {
    const newest = this.#newest;
    for (const [digest, transfer] of this.#transfers)
      if (transfer.snapshot.commit <= executed || (transfer !== newest && !isInUse(digest)))
        this.#transfers.delete(digest);
  }

  /**
   * Assigns the pieces for one response to a request. Pieces that another request has are taken only if there are no
   * others, and that request is overdue.
   */
  assign(
    { digest }: SnapshotRef,
    { id, pace, nowMs }: { readonly id: number; readonly pace: Pace; readonly nowMs: number },
  ): readonly SnapshotRef[] {
    const missing = this.#transfers.get(digest)?.missing ?? new Map<Digest, SnapshotRef>();
    const sinceMs = (piece: SnapshotRef): number | undefined =>
      this.#open.get(piece.digest)?.sinceMs;
    const free = fill(missing.values(), pace.bytesMax, (piece) => sinceMs(piece) === undefined);
    const isOverdue = (piece: SnapshotRef): boolean =>
      nowMs >= (sinceMs(piece) ?? nowMs) + pace.hedgeMs;
    const pieces = free.length > 0 ? free : fill(missing.values(), pace.bytesMax, isOverdue);
    for (const piece of pieces) this.#open.set(piece.digest, { id, sinceMs: nowMs });
    return pieces;
  }

  onStored(digest: Digest): void {
    this.#open.delete(digest);
    for (const { missing } of this.#transfers.values()) missing.delete(digest);
  }

  /** Frees the pieces that a request has not delivered. */
  release(id: number): void {
    for (const [digest, open] of this.#open) if (open.id === id) this.#open.delete(digest);
  }
}

/** Returns the first pieces that pass a test, until they have `bytesMax` bytes. */
function fill(
  pieces: Iterable<SnapshotRef>,
  bytesMax: number,
  passes: (piece: SnapshotRef) => boolean,
): readonly SnapshotRef[] {
  const taken: SnapshotRef[] = [];
  let bytes = 0;
  for (const piece of pieces) {
    if (bytes >= bytesMax) break;
    if (!passes(piece)) continue;
    taken.push(piece);
    bytes += piece.bytes;
  }
  return taken;
}
