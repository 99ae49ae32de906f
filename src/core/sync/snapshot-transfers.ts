import type { Digest } from "../base/index.ts";
import type { SnapshotRef } from "../committee/index.ts";
import type { OfferedSnapshot, Outcome, SyncRequest, TransferProgress } from "./contract.ts";
import type { Pace } from "./pace.ts";

/**
 * After the disk has refused a snapshot: how long that one waits, and how long the host fetches and keeps no other than the
 * newest, milliseconds.
 */
const refusalMs = { pause: 60_000, shortage: 600_000 };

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
  /** Source → the snapshot that it offered last, the latest offer last. Bound: the known sources, and one stranger. */
  readonly #offers = new Map<string, OfferedSnapshot>();
  /** Bound: the snapshots of those offers, and the newest one; see {@link retain}. */
  readonly #transfers = new Map<Digest, Transfer>();
  /** Piece → the request that asked for it last. Bound: the pieces of the open requests. */
  readonly #open = new Map<Digest, { readonly id: number; readonly sinceMs: number }>();
  /** When the disk last refused a snapshot, and that snapshot's last batch. */
  #refusal = { atMs: Number.NEGATIVE_INFINITY, commit: 0 };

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

  /** The snapshots that may occupy the disk, the newest first. */
  retained(nowMs: number): readonly OfferedSnapshot[] {
    const fetched = [...this.#transfers.values()].map(({ snapshot }) => snapshot);
    const all = new Map([...fetched, ...this.#offers.values()].map((one) => [one.digest, one]));
    const sorted = [...all.values()].sort((a, b) => b.epoch - a.epoch);
    return nowMs < this.#refusal.atMs + refusalMs.shortage ? sorted.slice(0, 1) : sorted;
  }

  /** Whether the host may write this snapshot to its disk. A newer one than was refused takes the space of older ones. */
  mayStore({ digest, commit }: OfferedSnapshot, nowMs: number): boolean {
    const isPaused = nowMs < this.#refusal.atMs + refusalMs.pause && commit <= this.#refusal.commit;
    return !isPaused && this.retained(nowMs).some((one) => one.digest === digest);
  }

  /** Takes the outcome of any request of a visit. */
  onOutcome({ source, item }: SyncRequest, outcome: Outcome, nowMs: number): void {
    if ("snapshot" in item && outcome.kind === "discarded") {
      this.#refusal = { atMs: nowMs, commit: item.snapshot.commit };
      // The next download begins with a request for the list, which frees the space of all others.
      this.#transfers.clear();
    } else if (outcome.kind === "offer") {
      this.#offers.delete(source);
      this.#offers.set(source, outcome.snapshot);
    } else if (item.kind === "list" && outcome.kind === "list") this.#begin(item.snapshot, outcome);
    // If a piece has been lost meanwhile, the next visit reads the list again.
    else if (item.kind === "install") this.#transfers.delete(item.snapshot.digest);
  }

  #begin(snapshot: OfferedSnapshot, { missing, total }: Extract<Outcome, { kind: "list" }>): void {
    if (this.#transfers.has(snapshot.digest)) return;
    const byDigest = new Map(missing.map((piece) => [piece.digest, piece]));
    this.#transfers.set(snapshot.digest, { snapshot, total, missing: byDigest });
  }

  /** A host that opens an epoch keeps only the pieces of the newest snapshot. */
  onEnter(): void {
    this.#offers.clear();
  }

  /**
   * Forgets the snapshots that execution has reached. Of the others, it keeps the newest, the last that each known source
   * has offered, and the last that any stranger has. So a faulty source occupies the space of one.
   */
  retain(executed: number, isStranger: (source: string) => boolean): void {
    for (const source of [...this.#offers.keys()].filter(isStranger).slice(0, -1))
      this.#offers.delete(source);
    const newest = this.#newest;
    const offered = [...this.#offers.values()].map(({ digest }) => digest);
    for (const [digest, transfer] of this.#transfers)
      if (
        transfer.snapshot.commit <= executed ||
        (transfer !== newest && !offered.includes(digest))
      )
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
