import {
  Backoff,
  type Digest,
  fail,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { encodeTransferred, messageKinds } from "../../../core/mirror/index.ts";
import { verifyOffer } from "../../../core/proof/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { LoopClock, Role } from "../loop/index.ts";
import {
  type Archive,
  certifiedSnapshotRecord,
  createSnapshot,
  type HostStore,
  offerSnapshot,
  readOfferedSnapshot,
  readUnconfirmedSnapshot,
  removeOrphanedPieces,
} from "../store/index.ts";
import { type Heads, snapshotOffer } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/** Interval at which a host checks whether a quorum has named its snapshot, milliseconds. */
const pollEveryMs = 2000;
/** The first interval, which doubles. A writer usually has the registers a moment after its snapshot. */
const firstPollMs = 125;

interface SnapshotDeps {
  readonly network: Network;
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly history: Config["retain"]["history"];
  readonly nodeKey: PublicKey;
  readonly store: HostStore;
  readonly archive: Archive;
  readonly heads: Pick<Heads, "newest">;
  readonly writer: Pick<Role, "state" | "order"> | undefined;
  /** Whether this host needs no more content or registers from the writers of earlier epochs. */
  readonly hasEverything: () => boolean;
  readonly clock: Pick<LoopClock, "after" | "arrived">;
  readonly log: Log;
  readonly onMissing: (isMissing: boolean) => void;
  readonly fatal: (error: unknown) => void;
}

/** Creates a snapshot of the replicated state when an epoch begins, and offers it to hosts that are far behind. */
export class SnapshotService implements Service {
  readonly #deps: SnapshotDeps;
  readonly #backoff = new Backoff({ firstMs: firstPollMs, maxMs: pollEveryMs });
  #isStopped = false;
  #endPause: () => void = () => undefined;
  #running: Promise<void> = Promise.resolve();
  /** The snapshot whose stored proof is known to be valid. */
  #proven: Digest | undefined;
  #hasWarned = false;
  /** Whether this host lacks the snapshot of an epoch that should have one. */
  isMissing = false;

  constructor(deps: SnapshotDeps) {
    this.#deps = deps;
  }

  start(): void {
    this.#running = this.#createAndAdopt().catch((error: unknown) => {
      if (!this.#isStopped) this.#deps.fatal(error);
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#endPause();
    await this.#running;
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      if (this.#isStopped) return resolve();
      const cancel = this.#deps.clock.after(this.#backoff.next(), resolve);
      this.#endPause = () => {
        cancel();
        resolve();
      };
    });
  }

  async #createAndAdopt(): Promise<void> {
    const { store, network } = this.#deps;
    await this.#removeOrphans();
    const ended = store.takeEnded();
    if (ended !== undefined) await this.#create(ended);
    await this.#storeOffer();
    this.#reportMissing();
    while (!this.#isStopped && readUnconfirmedSnapshot(store.state)?.epoch === network.epoch) {
      await this.#adopt();
      this.#reportTransferred();
      if (readUnconfirmedSnapshot(store.state) !== undefined) await this.#pause();
    }
    if (!this.#isStopped) await this.#dropHistory();
    // After an installation, it takes a while until a checkpoint includes the snapshot.
    while (!this.#isStopped && !(await this.#storeOffer())) await this.#pause();
  }

  /**
   * Creates the snapshot of the state at the end of an epoch. A host without disk space for it keeps ordering, because
   * other hosts have the snapshot too.
   */
  async #create(ended: Parameters<typeof createSnapshot>[0]): Promise<void> {
    const { store, clock, log } = this.#deps;
    const options = { isStopped: () => this.#isStopped, pause: clock.arrived };
    try {
      const snapshot = await createSnapshot(ended, store, options).finally(() =>
        ended.entries.close(),
      );
      if (snapshot !== undefined)
        log.info({ epoch: snapshot.epoch }, "made a snapshot of the state");
    } catch (error) {
      log.error({ reason: String(error) }, "cannot make a snapshot of the state");
      await this.#removeOrphans();
    }
  }

  /** After a failure they stay until the next start or epoch. */
  async #removeOrphans(): Promise<void> {
    const { store, network, newest, log } = this.#deps;
    await removeOrphanedPieces(store, { isBehind: newest !== network }).catch((error: unknown) =>
      log.warn({ reason: String(error) }, "cannot remove unused pieces of snapshots"),
    );
  }

  /** Makes it visible if this host has no snapshot of an epoch that should have one. */
  #reportMissing(): void {
    const { store, network, log, onMissing } = this.#deps;
    const { epoch, parent } = network;
    const isExpected = parent?.network.group === network.group && parent.at.refounded === undefined;
    const snapshots = [readOfferedSnapshot(store.state), readUnconfirmedSnapshot(store.state)];
    const isMissing = isExpected && snapshots.every((snapshot) => snapshot?.epoch !== epoch);
    if (this.#isStopped) return;
    this.isMissing = isMissing;
    onMissing(isMissing);
    if (isMissing) log.warn({ epoch }, "this host has no snapshot of the state for this epoch");
  }

  /** Orders the message that this host needs nothing more from earlier epochs. */
  #reportTransferred(): void {
    const { store, network, nodeKey, hasEverything, writer } = this.#deps;
    const snapshot = readUnconfirmedSnapshot(store.state);
    const self = network.writers.find((member) => member.nodeKey === nodeKey);
    if (writer === undefined || snapshot === undefined || self === undefined) return;
    if (!hasEverything()) return;
    if (writer.state.membership.transferred.has(self.index)) return;
    writer.order(messageKinds.transferred, encodeTransferred(snapshot.epoch, snapshot));
  }

  /**
   * Replaces the previous epoch's snapshot by the one that this host created, once a quorum has named its digest. The
   * digest must be certified: a refounded network continues from its last checkpoint, and needs what was stored there.
   */
  async #adopt(): Promise<void> {
    const { store, log, heads } = this.#deps;
    const snapshot = readUnconfirmedSnapshot(store.state);
    const size = heads.newest?.due.size ?? 0;
    const certified =
      snapshot && certifiedSnapshotRecord(store.state, { epoch: snapshot.epoch, size });
    if (snapshot === undefined || certified === undefined) return;
    if (certified.digest !== snapshot.digest)
      log.error(
        { epoch: snapshot.epoch },
        "the state of this host differs from that of a quorum; check it with: smalti fsck",
      );
    offerSnapshot(store.state, certified.digest === snapshot.digest ? snapshot : undefined);
    await this.#storeOffer();
    await this.#removeOrphans();
    this.#reportMissing();
  }

  /** Stores a proof of the offered snapshot beside its pieces, unless a valid one is there. Returns whether it is done. */
  async #storeOffer(): Promise<boolean> {
    const { store, newest, verifier, log } = this.#deps;
    const digest = readOfferedSnapshot(store.state)?.digest;
    if (digest === undefined || digest === this.#proven) return true;
    const isValid = (offer: Uint8Array | undefined): offer is Uint8Array =>
      offer !== undefined && verifyOffer({ network: newest, verifier }, offer).ok;
    if (!isValid(await store.snapshots.readOffer(digest).catch(() => undefined))) {
      const offer = await this.offer().catch(() => undefined);
      if (!isValid(offer)) return false;
      try {
        await store.snapshots.putOffer(digest, offer);
      } catch (error) {
        // The host tries again at every poll.
        if (!this.#hasWarned)
          log.warn({ reason: String(error) }, "cannot store the proof of the snapshot");
        this.#hasWarned = true;
        return false;
      }
    }
    this.#proven = digest;
    return true;
  }

  /** Drops the history before this epoch if the configuration says so, and the host offers the epoch's snapshot. */
  async #dropHistory(): Promise<void> {
    const { store, history, network, log } = this.#deps;
    const { epoch, parent } = network;
    if (history !== "epoch" || parent === undefined) return;
    if (readOfferedSnapshot(store.state)?.epoch !== epoch) return;
    // After a failure, the files stay until the next start or epoch.
    await store
      .forget({ commit: parent.at.commit.index, epoch })
      .catch((error: unknown) => log.warn({ reason: String(error) }, "cannot remove old batches"));
  }

  /** Returns the proof that the stored snapshot belongs to the network; `undefined` if there is none. */
  offer(): Promise<Uint8Array | undefined> {
    const { store, heads, archive, network } = this.#deps;
    return snapshotOffer({ store, archive }, { group: network.group, head: heads.newest });
  }

  /** Returns a piece of a snapshot, or its list of pieces. Error codes: NOT_FOUND. */
  async piece(digest: Digest, bytes: number): Promise<Result<Uint8Array>> {
    const piece = await this.#deps.store.snapshots.find({ digest, bytes });
    return piece === undefined
      ? fail("NOT_FOUND", "this host has no such snapshot piece")
      : ok(piece);
  }
}
