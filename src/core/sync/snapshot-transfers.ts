import type { Digest } from "../base/index.ts";
import type { SnapshotRef } from "../committee/index.ts";
import type {
  OfferedSnapshot,
  Outcome,
  SnapshotChoice,
  SyncRequest,
  TransferProgress,
} from "./contract.ts";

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
  readonly #open = new Map<Digest, number>();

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

  choiceOf(snapshot: OfferedSnapshot): SnapshotChoice {
    const fetched = [...this.#transfers.values()].map((transfer) => transfer.snapshot);
    const all = [snapshot, ...fetched, ...this.#offers.values()];
    return { snapshot, offered: [...new Map(all.map((one) => [one.digest, one])).values()] };
  }

  /** Takes the outcome of any request of a visit. */
  onOutcome({ source, item }: SyncRequest, outcome: Outcome): void {
    if (outcome.kind === "offer") {
      this.#offers.delete(source);
      this.#offers.set(source, outcome.snapshot);
    } else if (item.kind === "list" && outcome.kind === "list") this.#begin(item.snapshot, outcome);
    // Pieces may have been lost or removed, so the next visit reads the list again.
    else if ("snapshot" in item && (item.kind === "install" || outcome.kind === "discarded"))
      this.#transfers.delete(item.snapshot.digest);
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
   * Assigns the pieces for one response to a request. It takes those of other requests if no others are left, so no source
   * can keep a visit from fetching.
   */
  assign(
    { digest }: SnapshotRef,
    { id, bytesMax }: { readonly id: number; readonly bytesMax: number },
  ): readonly SnapshotRef[] {
    const missing = this.#transfers.get(digest)?.missing ?? new Map<Digest, SnapshotRef>();
    const free = fill(missing.values(), bytesMax, (piece) => !this.#open.has(piece.digest));
    const pieces = free.length > 0 ? free : fill(missing.values(), bytesMax, () => true);
    for (const piece of pieces) this.#open.set(piece.digest, id);
    return pieces;
  }

  onStored(digest: Digest): void {
    this.#open.delete(digest);
    for (const { missing } of this.#transfers.values()) missing.delete(digest);
  }

  /** Frees the pieces that a request has not delivered. */
  release(id: number): void {
    for (const [digest, owner] of this.#open) if (owner === id) this.#open.delete(digest);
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
