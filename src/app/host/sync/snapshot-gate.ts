import { fail, ok, type Result } from "../../../core/base/index.ts";
import { epochOf, type SnapshotRef } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { type Trust, verifyOffer } from "../../../core/proof/index.ts";
import type { OfferedSnapshot, Outcome, SnapshotChoice } from "../../../core/sync/index.ts";
import {
  type Allotment,
  allotSpace,
  type HostStore,
  readPieceList,
  scheduleInstall,
} from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { type DiskRoom, diskFullError, requireRoom } from "./disk-room.ts";

interface SnapshotGateDeps {
  readonly store: Pick<HostStore, "state" | "snapshots">;
  /** It has the newest epoch that the host knows. */
  readonly trust: Trust;
  readonly room: DiskRoom;
  readonly log: Pick<Log, "warn">;
}

/** Verifies offers of snapshots, and stores their pieces. Its methods reject with the errors of the disk. */
export class SnapshotGate {
  readonly #store: Pick<HostStore, "state" | "snapshots">;
  readonly #trust: Trust;
  readonly #roomBytes: () => number;
  readonly #log: Pick<Log, "warn">;
  #allotment: Allotment | undefined;

  constructor({ store, trust, room, log }: SnapshotGateDeps) {
    this.#store = store;
    this.#trust = trust;
    this.#roomBytes = () => room({ hasPriority: true });
    this.#log = log;
  }

  /** Verifies an offer. Error codes: those of {@link verifyOffer}. */
  takeOffer(wire: Uint8Array): Result<Outcome> {
    const offer = verifyOffer(this.#trust, wire);
    if (!offer.ok) return offer;
    const commit = epochOf(this.#trust.network, offer.value.epoch)?.parent?.at.commit.index ?? 0;
    return ok({ kind: "offer", snapshot: { ...offer.value, commit } });
  }

  /** Divides the disk among the offered snapshots anew. Rejects with DISK_FULL if this one gets no space. */
  async admit({ snapshot, offered }: SnapshotChoice): Promise<void> {
    this.#allotment = undefined;
    const allotment = await allotSpace(this.#store, offered, this.#roomBytes, (error) =>
      this.#log.warn({ reason: String(error) }, "cannot remove unused pieces of snapshots"),
    );
    this.#allotment = allotment;
    if (!allotment.admitted.has(snapshot.digest)) throw diskFullError(allotment.lackingBytes);
  }

  /** Like {@link admit}, but it reads the lists only if the result may have changed. */
  async confirmAdmission(choice: SnapshotChoice): Promise<void> {
    const last = this.#allotment;
    const isValid =
      last?.admitted.has(choice.snapshot.digest) && this.#roomBytes() >= last.roomMinBytes;
    if (!isValid) await this.admit(choice);
  }

  /**
   * Whether a piece or a list is stored, and can be read. It is durable afterwards: a killed process may only have written
   * it.
   */
  async has(ref: SnapshotRef): Promise<boolean> {
    const { snapshots } = this.#store;
    const content = await snapshots.find(ref).catch(() => undefined);
    if (content !== undefined) await snapshots.makeDurable(ref.digest, content);
    return content !== undefined;
  }

  /** Stores a piece or a list. Error code: WRONG_PIECE. */
  async put(ref: SnapshotRef, bytes: Uint8Array): Promise<Result<void>> {
    if (bytes.length !== ref.bytes || sha256(bytes) !== ref.digest)
      return fail("WRONG_PIECE", "a piece of the snapshot does not have its digest");
    requireRoom(ref.bytes, this.#roomBytes());
    await this.#store.snapshots.put(ref, bytes);
    return ok(undefined);
  }

  /** Reads the stored list of a snapshot, and finds the missing pieces. Error codes: those of {@link readPieceList}. */
  async survey(snapshot: OfferedSnapshot, isStopped: () => boolean): Promise<Result<Outcome>> {
    const list = await readPieceList(this.#store.snapshots, snapshot);
    if (!list.ok) return list;
    if (list.value.epoch !== snapshot.epoch)
      return fail("OTHER_EPOCH", "the list of pieces is of another epoch");
    // Without its list, the pieces would count as orphans after a power cut.
    await this.#store.snapshots.sync();
    const { pieces } = list.value;
    const missing: SnapshotRef[] = [];
    for (const piece of pieces) {
      if (isStopped()) return ok({ kind: "discarded" });
      if (!(await this.has(piece))) missing.push(piece);
    }
    return ok({ kind: "list", missing, total: pieces.length });
  }

  /** Has the snapshot installed when the store opens again. Returns false if a piece is lost, or it is not wanted. */
  install(snapshot: OfferedSnapshot, isWanted: () => boolean): Promise<boolean> {
    return scheduleInstall(this.#store, snapshot, isWanted);
  }
}
