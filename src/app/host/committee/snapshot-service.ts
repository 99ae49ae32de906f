import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import {
  Backoff,
  type Digest,
  fail,
  ok,
  type Result,
  readBigEndian,
} from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import { inclusionProof, type Verifier } from "../../../core/crypto/index.ts";
import { encodeTransferred, messageKinds, stateKeys } from "../../../core/mirror/index.ts";
import { encodeOffer } from "../../../core/proof/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { ContentFetcher, RetryingTasks } from "../content/index.ts";
import type { ReaderRole, WriterRole } from "../loop/index.ts";
import { backfillChangeLists, type ContentManager } from "../retention/index.ts";
import {
  type Archive,
  certifiedSnapshotRecord,
  createSnapshot,
  type EpochSnapshot,
  type HostStore,
  offerSnapshot,
  readOfferedSnapshot,
  readPieceList,
  readUnconfirmedSnapshot,
  removeOrphanedPieces,
  scheduleInstall,
} from "../store/index.ts";
import {
  type Heads,
  HistoryFetcher,
  newestOffer,
  SnapshotFetcher,
  type TransferProgress,
} from "../sync/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/**
 * Interval at which a follower polls for a useful state snapshot, and a writer checks whether its state transfer is
 * complete, milliseconds.
 */
const pollEveryMs = 2000;
/**
 * After an incomplete transfer, a follower executes batches for this long before it tries another snapshot,
 * milliseconds.
 */
const snapshotRetryMs = 300_000;
/** The least progress for which a follower keeps replaying a history that may be gone. A faulty source can trickle it. */
const replayRateMin = { commits: 200, ms: 6000 };
/** Backoff between requests for history and directories that only an unresponsive source may still have. */
const pastRetryMs = { firstMs: 1000, maxMs: 3_600_000 };

interface SnapshotDeps {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly config: Pick<Config, "retain" | "sync">;
  readonly nodeKey: LoadedKey;
  readonly store: HostStore;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: ContentManager;
  readonly fetcher: ContentFetcher;
  readonly takedowns: { isWithheldEverywhere(content: Digest): boolean };
  readonly tasks: RetryingTasks;
  readonly writer: WriterRole | undefined;
  readonly reader: ReaderRole | undefined;
  readonly registers: { readonly isComplete: boolean };
  readonly sources: readonly string[];
  readonly log: Log;
  readonly metrics: Pick<Metrics, "snapshotMissing">;
  readonly fatal: (error: unknown) => void;
  readonly advanceEpoch: () => void;
}

/**
 * State transfer: creates a snapshot of the replicated state when an epoch begins, and offers it to other hosts. A host
 * that is far behind starts from such a snapshot, and then fetches the history that it did not execute.
 */
export class SnapshotService implements Service {
  readonly #deps: SnapshotDeps;
  readonly #stop = new AbortController();
  readonly #past: HistoryFetcher;
  #fetcher: SnapshotFetcher | undefined;
  /**
   * Adoption of the snapshot that this host created. It may remove pieces, so none are fetched meanwhile, and it does
   * not start during a fetch.
   */
  #adopting: Promise<void> = Promise.resolve();
  #running: Promise<unknown> = Promise.resolve();
  #isReplayStuck = false;
  /** Whether this host lacks the snapshot of an epoch that should have one. */
  isMissing = false;

  constructor(deps: SnapshotDeps) {
    this.#deps = deps;
    const { store, newest: network, verifier, log, reader } = deps;
    this.#past = new HistoryFetcher({ store, network, sources: this.#sources, verifier, log });
    // Set before the first request for batches, because a host that installs a snapshot does not need them now.
    if (reader !== undefined) reader.isPaused = this.#isFarBehind(network.epoch);
  }

  start(): void {
    const work = [this.#createAndAdopt(), this.#backfill()];
    if (this.#deps.reader !== undefined) work.push(this.#pollForSnapshot());
    this.#running = Promise.all(work).catch((error: unknown) => {
      if (!this.#isStopped) this.#deps.fatal(error);
    });
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    this.#past.stop();
    await this.#running;
  }

  readonly #sources = (): readonly string[] => this.#deps.sources;

  get #isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  async #pause(ms = pollEveryMs): Promise<void> {
    await sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  // ── creating and offering a snapshot ──

  async #createAndAdopt(): Promise<void> {
    const { store, network, newest } = this.#deps;
    if (!this.#isFarBehind(newest.epoch)) await this.#removeOrphans();
    const ended = store.takeEnded();
    if (ended !== undefined) await this.#create(ended);
    this.#reportMissing();
    while (!this.#isStopped && readUnconfirmedSnapshot(store.state)?.epoch === network.epoch) {
      // Adoption would remove the pieces that are being fetched.
      if (this.#fetcher === undefined) this.#adopting = this.#adopt();
      await this.#adopting;
      this.#reportTransferred();
      await this.#pause();
    }
  }

  /**
   * Creates the snapshot of the state at the end of an epoch. A host without disk space for it keeps ordering, because
   * other hosts have the snapshot too.
   */
  async #create(ended: Parameters<typeof createSnapshot>[0]): Promise<void> {
    const { store, log } = this.#deps;
    const options = { isStopped: () => this.#isStopped, pause: () => setImmediate() };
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
  #removeOrphans(): Promise<void> {
    const { store, log } = this.#deps;
    return removeOrphanedPieces(store).catch((error: unknown) =>
      log.warn({ reason: String(error) }, "cannot remove unused pieces of snapshots"),
    );
  }

  /** Makes it visible if this host has no snapshot of an epoch that should have one. */
  #reportMissing(): void {
    const { store, network, log, metrics } = this.#deps;
    const { epoch, parent } = network;
    const isExpected = parent?.network.group === network.group && parent.at.refounded === undefined;
    const snapshots = [readOfferedSnapshot(store.state), readUnconfirmedSnapshot(store.state)];
    const isMissing = isExpected && snapshots.every((snapshot) => snapshot?.epoch !== epoch);
    if (this.#isStopped) return;
    this.isMissing = isMissing;
    metrics.snapshotMissing.set(Number(isMissing));
    if (isMissing) log.warn({ epoch }, "this host has no snapshot of the state for this epoch");
  }

  /** Orders the message that this host needs nothing more from earlier epochs. */
  #reportTransferred(): void {
    const { content, store, network, nodeKey, registers, writer } = this.#deps;
    const snapshot = readUnconfirmedSnapshot(store.state);
    const self = network.writers.find((member) => member.nodeKey === nodeKey.publicKey);
    if (writer === undefined || snapshot === undefined || self === undefined) return;
    if (!content.isComplete || !registers.isComplete) return;
    if (writer.state.membership.transferred.has(self.index)) return;
    writer.order(messageKinds.transferred, encodeTransferred(snapshot.epoch, snapshot));
  }

  /**
   * Replaces the previous epoch's snapshot by the one that this host created, once a quorum has named its digest. The
   * history before it is dropped if the configuration says so. The digest must be certified: a refounded network
   * continues from its last checkpoint, and needs what was stored there.
   */
  async #adopt(): Promise<void> {
    const { store, log, config, network, heads } = this.#deps;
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
    await this.#removeOrphans();
    this.#reportMissing();
    const start = epochOf(network, snapshot.epoch)?.parent?.at;
    if (config.retain.history === "epoch" && start !== undefined)
      await store.forget({ commit: start.commit.index, epoch: snapshot.epoch });
  }

  /** Returns the proof that the stored snapshot belongs to the network; `undefined` if there is none. */
  offer(): Uint8Array | undefined {
    const { store, heads, archive, network } = this.#deps;
    const head = heads.newest;
    const stored = readOfferedSnapshot(store.state);
    if (stored === undefined || head === undefined) return undefined;
    const certified = certifiedSnapshotRecord(store.state, {
      epoch: stored.epoch,
      size: head.due.size,
    });
    if (certified === undefined) return undefined;
    const { leaf: leafIndex } = certified;
    const leaf = archive.leaf(leafIndex);
    if (leaf === undefined) return undefined;
    const hashes = inclusionProof(leafIndex, head.due.size, archive.hashes);
    return encodeOffer({ group: network.group, leafIndex, leaf, hashes, note: head.note });
  }

  /** Returns a piece of a snapshot, or its list of pieces. Error codes: NOT_FOUND. */
  async piece(digest: Digest, bytes: number): Promise<Result<Uint8Array>> {
    const piece = await this.#deps.store.snapshots.read({ digest, bytes });
    return piece === undefined
      ? fail("NOT_FOUND", "this host has no such snapshot piece")
      : ok(piece);
  }

  // ── fetching a snapshot ──

  /** Progress of fetching the snapshot from which this host will start. */
  get progress(): TransferProgress | undefined {
    return this.#fetcher?.progress;
  }

  /**
   * Whether a follower should use a snapshot to reach the beginning of an epoch: it is more than `replay_max` batches
   * behind, or cannot replay them.
   */
  #isFarBehind(epoch: number): boolean {
    const { reader } = this.#deps;
    const startCommit = epochOf(this.#deps.newest, epoch)?.parent?.at.commit.index;
    if (reader === undefined || startCommit === undefined) return false;
    const { replay_max: replayMax } = this.#deps.config.sync;
    return startCommit > reader.lastCommit + (this.#isReplayStuck ? 0 : replayMax);
  }

  async #pollForSnapshot(): Promise<void> {
    const { reader } = this.#deps;
    let retryAtMs = 0;
    while (!this.#isStopped && reader !== undefined && reader.upgradeRequired === undefined) {
      // Without the history, only a snapshot helps.
      const isDue = performance.now() >= retryAtMs || this.#isReplayStuck;
      const offer = isDue ? await this.#findOffer() : undefined;
      if (offer !== undefined) {
        reader.isPaused = true;
        if (await this.#fetchSnapshot(offer)) return;
        retryAtMs = performance.now() + snapshotRetryMs;
      }
      reader.isPaused = false;
      await this.#watchReplay(reader);
    }
  }

  /** Judges the replay by its progress. Counting the sources' claims would let a faulty or absent one decide. */
  async #watchReplay(reader: ReaderRole): Promise<void> {
    const mayBeGone = reader.mayLackHistory || this.#deps.fetcher.overdueList !== undefined;
    const goal = reader.state.commit.index + replayRateMin.commits;
    await this.#pause(mayBeGone ? replayRateMin.ms : pollEveryMs);
    this.#isReplayStuck = mayBeGone && reader.state.commit.index < goal;
  }

  /** Returns an offered snapshot that is far ahead of this host. */
  async #findOffer(): Promise<EpochSnapshot | undefined> {
    const { newest, verifier } = this.#deps;
    if (!this.#isFarBehind(newest.epoch)) return undefined;
    const offer = await newestOffer(this.#sources(), { network: newest, verifier });
    const isUseful = offer !== undefined && this.#isFarBehind(offer.epoch) && !this.#isStopped;
    return isUseful ? offer : undefined;
  }

  async #fetchSnapshot(offer: EpochSnapshot): Promise<boolean> {
    const { store, log, advanceEpoch, reader } = this.#deps;
    const { signal } = this.#stop;
    log.info({ epoch: offer.epoch }, "far behind: fetching a snapshot of the state");
    const options = { servers: this.#sources, files: store.snapshots, signal };
    this.#fetcher = new SnapshotFetcher(offer, options);
    await this.#adopting;
    const isComplete = await this.#fetcher
      .run()
      .then((isFetched) => isFetched && scheduleInstall(store, offer))
      .catch((error: unknown) => {
        log.error({ reason: String(error) }, "cannot store the snapshot");
        return false;
      });
    if (this.#isStopped) return false;
    this.#fetcher = undefined;
    const list = await readPieceList(store.snapshots, offer);
    if (isComplete) advanceEpoch();
    else if (!list.ok && list.error.code === "UPGRADE_REQUIRED") reader?.requireUpgrade(list.error);
    else log.warn({}, "the rest of the snapshot is not available; executing batches instead");
    return isComplete;
  }

  /**
   * Fetches what this host would have if it had executed everything from the beginning. Tries again for as long as a
   * source that may have more does not respond.
   */
  async #backfill(): Promise<void> {
    const { archive, config, content, tasks, store } = this.#deps;
    const stored = store.state.get(stateKeys.firstHeight);
    const lacksHistory = stored !== undefined || store.past.until !== undefined;
    const directoriesFrom = config.retain.heights === "all" ? archive.directoriesFrom : 0;
    if (!lacksHistory && directoriesFrom === 0) return;
    const height = stored === undefined ? directoriesFrom : readBigEndian(stored);
    await tasks.run("fetch the past", async () => {
      // The newest content comes first. Later heights arrive through normal replication.
      while (content.height < height && !this.#isStopped) await this.#pause();
      await this.#fetchPast({ height, lacksHistory });
    });
  }

  async #fetchPast(start: {
    readonly height: number;
    readonly lacksHistory: boolean;
  }): Promise<void> {
    const { content, fetcher, store, log } = this.#deps;
    const backoff = new Backoff(pastRetryMs);
    for (let { lacksHistory } = start; !this.#isStopped; ) {
      const startedMs = performance.now();
      lacksHistory &&= !(await this.#fetchHistory());
      const { directories } = await content.fetchRetained(this.#stop.signal);
      if (this.#isStopped || fetcher.isStopped) return;
      if (directories !== "none-responded" || this.#deps.writer !== undefined)
        store.state.write([[stateKeys.firstHeight, undefined]]);
      store.past.isBackfillPaused = lacksHistory;
      if (!lacksHistory && ["complete", "all-responded"].includes(directories))
        return log.info({ height: start.height }, "everything that is kept of the past is here");
      // An attempt walks the retained trees, so a large host must not repeat it at once.
      const retryMs = Math.round(backoff.next() + 4 * (performance.now() - startedMs));
      log.info({ retryMs }, "a source that may have more of the past does not respond");
      await this.#pause(retryMs);
    }
  }

  /** Fetches the retained history. Returns false if an unresponsive source may have more of it. */
  async #fetchHistory(): Promise<boolean> {
    const { archive, config, fetcher, network, store, takedowns } = this.#deps;
    if (config.retain.history !== "all") {
      store.past.markComplete();
      return true;
    }
    const isDone = await this.#past.run();
    // The transparency log had this size when the current epoch began.
    const options = { archive, fetcher, takedowns, blobs: store.blobs };
    await backfillChangeLists(options, network.parent?.at.size ?? 0);
    return isDone;
  }
}
