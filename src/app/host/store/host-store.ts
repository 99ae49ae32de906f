import { constants } from "node:fs";
import { join } from "node:path";
import { type Author, assert, bigEndian, defined, unreachable } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { LogRecord, Protocol, RecordName } from "../../../core/consensus/index.ts";
import {
  decodeState,
  encodeState,
  type MirrorState,
  stateKeys,
} from "../../../core/mirror/index.ts";
import {
  type Guard,
  type HostEffect,
  type HostRecord,
  type HostRecovery,
  initialState,
} from "../../../core/replica/index.ts";
import type { GuardFile } from "../../../io/files/index.ts";
import {
  type BlobStore,
  type FileSystem,
  type Position,
  type RecordLog,
  type StateStore,
  StorageError,
} from "../../../io/ports/index.ts";
import { epochSpans, firstCheckpointWrite, successorWrites } from "./epochs/epoch-end.ts";
import type { EpochTrail } from "./epochs/epoch-trail.ts";
import {
  encodeGroupEpoch,
  type GroupEpoch,
  isSameGroupEpoch,
  readGroupEpoch,
} from "./epochs/group-epoch.ts";
import { readJoin, writeJoin } from "./epochs/join-file.ts";
import { SnapshotFiles } from "./epochs/snapshot-files.ts";
import { splitWrites } from "./epochs/split-writes.ts";
import { type EndedState, freezeEndedState } from "./epochs/stored-snapshots.ts";
import { logKeys } from "./keys.ts";
import { KnownSkips } from "./known-skips.ts";
import { BatchArchive } from "./log/batch-archive.ts";
import { CertificateCopies } from "./log/certificate-copies.ts";
import { dropHistory, type HistoryCutoff } from "./log/drop-history.ts";
import { LogIndex } from "./log/log-index.ts";
import { readNamedRecords } from "./log/named-records.ts";
import { PastBatches } from "./log/past-batches.ts";
import { decodeLogPosition, encodeLogPosition, isBefore } from "./log/positions.ts";
import { readLog } from "./log/read-log.ts";
import { lastCertified, lastDue, readMirrorState } from "./stored-state.ts";

/** A peer's request that is served from the write-ahead log. */
export type LogRequest = Extract<HostEffect, { type: "serve-records" | "serve-range" }>;

/** Marker file that a storage error leaves in the data directory. */
export const failedMarker = "STORAGE_FAILED";

/**
 * Returns the position up to which the write-ahead log is known to have been durable. Without a state, it uses the
 * epoch trail.
 */
export async function durableEnd(state: StateStore, trail: EpochTrail): Promise<Position> {
  const stored = state.get(logKeys.logEnd);
  const last = stored === undefined ? (await trail.read()).entered.at(-1) : undefined;
  return last?.from ?? decodeLogPosition(stored);
}

/**
 * Everything a host has on disk: the write-ahead log, the guard (last-signed record), the state store and the blobs.
 */
export class HostStore {
  readonly state: StateStore;
  readonly blobs: BlobStore;
  readonly batches: BatchArchive;
  readonly past: PastBatches;
  readonly snapshots: SnapshotFiles;
  readonly trail: EpochTrail;
  readonly copies: CertificateCopies;
  readonly skips: KnownSkips;
  readonly #log: RecordLog;
  #recoveredUntil = 0;
  #endedState: EndedState | undefined;
  readonly #index: LogIndex;
  #protocol: Protocol | undefined;
  readonly #guardFile: GuardFile;
  readonly #files: FileSystem;
  readonly #optionalFiles: FileSystem;
  readonly #directory: string;
  /** The directories that hold the record of a joined split. */
  readonly #joinDirectories: ReadonlySet<string>;
  #guard: Guard;
  #guardChanged = false;
  #joinChanged = false;
  #isWriter = false;
  #isInactiveWriter = false;
  /** This host may have signed more than its disk has records of, and has not signed again since. */
  #mayHaveSignedMore = false;
  /** An earlier run ended with a storage error. */
  #hasFailureMarker: boolean;

  constructor(
    resources: StoreResources & {
      readonly guardFile: GuardFile;
      readonly guard: Guard;
      readonly hasFailureMarker: boolean;
    },
  ) {
    this.#directory = resources.directory;
    this.#joinDirectories = new Set([resources.keysDirectory, resources.directory]);
    this.#files = resources.files;
    this.#optionalFiles = resources.optionalFiles;
    this.#hasFailureMarker = resources.hasFailureMarker;
    this.state = resources.state;
    this.blobs = resources.blobs;
    this.#log = resources.log;
    this.past = new PastBatches(resources.state, resources.optionalFiles, resources.directory);
    this.snapshots = new SnapshotFiles(resources.optionalFiles, resources.directory);
    this.trail = resources.trail;
    this.copies = new CertificateCopies(
      resources.state,
      resources.optionalFiles,
      resources.directory,
    );
    this.skips = new KnownSkips(resources.state, resources.files, resources.directory);
    this.batches = new BatchArchive(resources.state, resources.log, this.past);
    this.#index = new LogIndex(resources.state);
    this.#guardFile = resources.guardFile;
    this.#guard = resources.guard;
  }

  // ── before any message is sent ──

  append(record: HostRecord): void {
    switch (record.type) {
      case "log":
        return this.#appendLog(record.record);
      case "guard":
        // A host signs again only once it has records of everything that it signed before.
        assert(record.place >= this.#guard.signedUpTo, "the guard's round never decreases");
        this.#mayHaveSignedMore = false;
        return this.#updateGuard({ signedUpTo: record.place });
      case "guard-checkpoint":
        assert(
          record.guard.size >= this.#guard.checkpoint.size,
          "the guard's checkpoint never shrinks",
        );
        return this.#updateGuard({ checkpoint: record.guard });
      case "guard-split":
        this.#guard = { ...this.#guard, joined: record.record };
        this.#joinChanged = true;
        return;
      default:
        return unreachable(record);
    }
  }

  #appendLog(record: LogRecord): void {
    this.#index.add(record, this.#log.append(record.type, record.bytes));
    this.batches.countLoggedBytes(record.bytes.length);
  }

  #updateGuard(signed: Partial<Guard>): void {
    this.#guard = { ...this.#guard, ...signed };
    this.#guardChanged = true;
  }

  /**
   * Makes the write-ahead log durable, then the guard. No message may be sent before that. A crash between the two
   * leaves a log that accounts for everything signed. If both were written in parallel, the guard could get ahead of
   * the log. This host could then never sign that round again, and with f other writers Byzantine the network would
   * wait for it forever.
   */
  async sync(): Promise<void> {
    await this.#log.sync();
    if (this.#joinChanged && this.#guard.joined !== undefined) {
      await writeJoin(this.#files, this.#joinDirectories, this.#guard.joined);
      this.#joinChanged = false;
    }
    if (!this.#guardChanged) return;
    this.#guardChanged = false;
    await this.#writeGuard();
    // This host signs again, so it has recovered from the failure.
    if (!this.#mayHaveSignedMore) await this.#removeFailureMarker();
  }

  async #removeFailureMarker(): Promise<void> {
    if (!this.#hasFailureMarker) return;
    await this.#files.unlink(join(this.#directory, failedMarker));
    this.#hasFailureMarker = false;
  }

  #writeGuard(): Promise<void> {
    const { signedUpTo, checkpoint } = this.#guard;
    return this.#guardFile.write({
      round: signedUpTo,
      // Stays set until the host signs a round again. Two cosignatures during recovery would otherwise make the guard
      // look intact, and after one more restart the host could sign a round twice.
      isReturning: this.#mayHaveSignedMore,
      checkpointSize: checkpoint.size,
      checkpointRoot: checkpoint.root,
    });
  }

  /**
   * Leaves a marker file after a storage error. A host that restarts with it does not sign until other writers have
   * told it what it had signed (`dag.md` §12).
   */
  async markFailed(reason: string): Promise<void> {
    const text = Buffer.from(`${reason}\n`);
    try {
      const path = join(this.#directory, failedMarker);
      const file = await this.#optionalFiles.open(path, constants.O_WRONLY | constants.O_CREAT);
      await file.write(text, 0, text.length, 0).finally(() => file.close());
    } catch {
      // The failed disk may reject this file too. The guard and the log then decide alone whether this host may sign.
      return;
    }
  }

  // ── after the sync ──

  /** Whether batches were logged, or found in the log at the restart, that {@link writeState} has yet to index. */
  get hasUnindexedBatches(): boolean {
    return this.#index.hasEntries;
  }

  /**
   * Writes the executed state, its `writes` in order, and the log position from which a restart reads, in one batch.
   */
  writeState(
    writes: readonly ReadonlyMap<string, Uint8Array | undefined>[],
    state: MirrorState,
    horizon: number,
  ): void {
    const executed = state.commit.index;
    const retainedHorizon = this.#isInactiveWriter ? 0 : horizon;
    const entries = this.#index.take({
      executed,
      horizon: retainedHorizon,
      isServing: this.#isWriter,
    });
    const from = this.#index.replayFrom(this.#log.end);
    this.state.write(entries, ...writes, [
      // Encoded when the store commits, not in every loop iteration.
      [stateKeys.mirror, () => encodeState(state)],
      [logKeys.upgradesUntil, bigEndian(executed, 6)],
      [logKeys.replayFrom, encodeLogPosition(from)],
      [logKeys.logEnd, encodeLogPosition(this.#log.end)],
    ]);
  }

  // ── serving peers ──

  /** Returns the response frame for a peer's request. `recent` finds records that are still in memory. */
  async answer(
    request: LogRequest,
    recent: (name: RecordName) => Uint8Array | undefined,
  ): Promise<Uint8Array> {
    const protocol = defined(this.#protocol, "a host recovers before it serves requests");
    if (request.type === "serve-range")
      return protocol.rangeFrame(await this.batches.range(request.after));
    return protocol.recordsFrame(await this.records(request.names, recent));
  }

  /** Returns those of the named records that are stored, up to `fetchBytesMax`. */
  async records(
    names: readonly RecordName[],
    recent: (name: RecordName) => Uint8Array | undefined,
  ): Promise<Uint8Array[]> {
    const protocol = defined(this.#protocol, "a host recovers before it serves records");
    return readNamedRecords(names, { recent, protocol, index: this.#index, log: this.#log });
  }

  /** Drops the history before an epoch. A quorum must store the state with which that epoch began. */
  async forget(cutoff: HistoryCutoff): Promise<void> {
    await dropHistory({ state: this.state, log: this.#log }, cutoff);
    await this.past.remove();
  }

  /** Returns the open resources, for the store of another epoch. This object must not be used afterwards. */
  async release(): Promise<StoreResources> {
    this.takeEnded()?.entries.close();
    // The next epoch reads from the end of the log, so everything before must be durable.
    await this.#log.sync();
    await this.state.flushed();
    await this.#guardFile.close();
    await this.past.close();
    const { state, blobs, trail } = this;
    const [keysDirectory = this.#directory] = this.#joinDirectories;
    const paths = { directory: this.#directory, keysDirectory, files: this.#files };
    return { ...paths, optionalFiles: this.#optionalFiles, state, blobs, trail, log: this.#log };
  }

  async close(): Promise<void> {
    this.takeEnded()?.entries.close();
    // Closing the state commits it.
    const closed = [this.#log, this.#guardFile, this.past, this.blobs].map((one) => one.close());
    await Promise.allSettled(closed);
    await this.state.close();
    await Promise.all(closed);
  }

  // ── restart ──

  /** The write-ahead log, for reading. Only {@link append} adds records. */
  get log(): Pick<RecordLog, "end" | "scan"> {
    return this.#log;
  }

  /**
   * The last batch in the write-ahead log at the restart. Until it is executed, the state may be far behind the
   * content.
   */
  get recoveredUntil(): number {
    return this.#recoveredUntil;
  }

  /**
   * Restores what a restart needs: the write-ahead log from the horizon or the first unexecuted batch, whichever is
   * older.
   */
  async recover(
    network: Network,
    options: {
      readonly isGuardIntact: boolean;
      readonly self: Author | undefined;
      readonly genesisFile: string;
      /** This host signed in this epoch with another disk, so it has no records of what it signed. */
      readonly hasSignedElsewhere?: boolean;
      /**
       * This host is a writer of this epoch, but is not taking part now. It keeps the records of everything that it
       * signed until it takes part again.
       */
      readonly isAway?: boolean;
    },
  ): Promise<HostRecovery & { readonly isIntact: boolean }> {
    this.#isWriter = options.self !== undefined;
    this.#isInactiveWriter = options.isAway === true;
    this.#mayHaveSignedMore = options.hasSignedElsewhere === true;
    const transition = await this.#bindTo(network, options.genesisFile);
    const joined = await readJoin(this.#files, this.#joinDirectories, network.group);
    this.#guard = { ...this.#guard, joined };
    // One directory may lack the record: the disk was replaced, or an earlier release wrote only one copy.
    if (joined !== undefined) await writeJoin(this.#files, this.#joinDirectories, joined);
    await this.copies.restore(network);
    this.#protocol = network.consensus;
    this.batches.setEpochSpans(epochSpans(network));
    this.#index.setEpoch(network.epoch);
    const stored = this.state.get(stateKeys.mirror);
    const decoded = stored === undefined ? undefined : decodeState(stored);
    if (decoded?.ok === false)
      throw new StorageError(
        "STORAGE_STATE_CORRUPT",
        `the state in ${join(this.#directory, "state")} cannot be decoded: ${decoded.error.detail}`,
      );
    const state = decoded?.value ?? initialState(network);
    const { records, partsUntil, lastBatch } = await readLog({
      log: this.#log,
      from: decodeLogPosition(this.state.get(logKeys.replayFrom)),
      index: this.#index,
      protocol: network.consensus,
      executed: state.commit.index,
      isWriter: this.#isWriter,
    });
    this.#recoveredUntil = lastBatch;
    // A sole writer has no peer to query after a failed write. It sent only what it had synced, so the guard and the
    // log decide alone.
    const mustQueryPeers =
      this.#hasFailureMarker &&
      network.writers.length > 1 &&
      network.consensus.toleratesFailedWrites?.(state) !== true;
    // A failed write loses nothing that was synced, and so nothing that was acknowledged.
    const isIntact =
      (options.isGuardIntact || transition === "enters") &&
      (options.hasSignedElsewhere !== true || transition === "returns") &&
      (options.self === undefined ||
        network.consensus.isVouchedFor(records, {
          guard: this.#guard.signedUpTo,
          self: options.self,
        }));
    const maySign = isIntact && !mustQueryPeers;
    this.#mayHaveSignedMore = !maySign;
    return {
      records,
      partsUntil,
      state,
      due: lastDue(this.state),
      certified: lastCertified(this.state),
      guard: this.#guard,
      maySign,
      isIntact,
    };
  }

  /** Whether this host has signed a split, and its certified state is the one with which the new group begins. */
  get awaitsSplit(): boolean {
    const { joined } = this.#guard;
    if (joined === undefined) return false;
    return readMirrorState(this.state, stateKeys.certifiedState)?.log.size === joined.size;
  }

  /** The group and epoch that the data belong to; `undefined` for an empty directory. */
  get stage(): GroupEpoch | undefined {
    return readGroupEpoch(this.state);
  }

  /**
   * Checks that the data belong to this network, and binds an empty directory to it. If the network is the next epoch
   * of the data, or a group that split from theirs, it advances the data. The host then `enters` the network, or
   * `returns` to it if the log and the guard were already there and only the state was behind.
   */
  async #bindTo(network: Network, genesisFile: string): Promise<"stays" | "enters" | "returns"> {
    const { stage: stored } = this;
    if (stored === undefined && network.parent !== undefined)
      throw new StorageError(
        "STORAGE_BEFORE_SPLIT",
        `${this.#directory} has no state, but this group began with a split: put the old state back, or copy the data directory of another member, without guard* and joined-split, and start again; in a group with f = 0 this host then serves, but can never sign again`,
      );
    if (stored === undefined || isSameGroupEpoch(stored, network)) return this.#stayIn(network);
    const parent = network.parent?.network;
    if (parent === undefined || !isSameGroupEpoch(stored, parent))
      throw new StorageError(
        "STORAGE_OTHER_NETWORK",
        `${this.#directory} has the data of a network other than the one in ${genesisFile}; use another directory ([store] dir), or the genesis of that network`,
      );
    return this.#moveTo(network, parent);
  }

  async #stayIn(network: Network): Promise<"stays"> {
    const { state, stage: stored } = this;
    const last = (await this.trail.read()).entered.at(-1);
    const from = decodeLogPosition(state.get(logKeys.epochStart));
    const isBehind =
      last?.group === network.group && (last.epoch > network.epoch || isBefore(from, last.from));
    // An old state restored from a backup does not match the log. Continuing would void the trail that a rebuild needs.
    if (stored !== undefined && isBehind)
      throw new StorageError(
        "STORAGE_STATE_CORRUPT",
        `${join(this.#directory, "state")} is older than the log, which has entered epoch ${last.epoch} since; move the directory away, and the host will rebuild it`,
      );
    await this.trail.enter(network, { from, state });
    if (stored !== undefined) return "stays";
    state.write([[logKeys.group, encodeGroupEpoch(network)]]);
    // A state without this entry counts as lost, so it must be durable before the host serves.
    await state.flushed();
    return "stays";
  }

  async #moveTo(network: Network, parent: Network): Promise<"enters" | "returns"> {
    const last = (await this.trail.read()).entered.at(-1);
    const isReturning = last !== undefined && isSameGroupEpoch(last, network);
    const from = isReturning ? last.from : await this.#enter(network);
    const isEpochChange =
      parent.group === network.group && network.parent?.at.refounded === undefined;
    if (isEpochChange) this.#endedState = await freezeEndedState(this.state, network);
    // A host whose log has records of this epoch has lost a newer checkpoint, and must not serve an older one instead.
    const isAtStart = !isBefore(from, this.#log.end);
    this.state.write([
      ...(isEpochChange ? successorWrites(this.state, network) : splitWrites(this.state, network)),
      ...(isAtStart ? [firstCheckpointWrite(network)] : []),
      [logKeys.group, encodeGroupEpoch(network)],
      [logKeys.replayFrom, encodeLogPosition(from)],
      [logKeys.epochStart, encodeLogPosition(from)],
    ]);
    await this.state.flushed();
    return isReturning ? "returns" : "enters";
  }

  /**
   * Prepares the guard of a new group or epoch, in which nothing is signed yet, and then records where its log begins.
   * Returns that position. The caller updates the state afterwards.
   */
  async #enter(network: Network): Promise<Position> {
    this.#guard = { ...this.#guard, signedUpTo: 0 };
    // Each write fills one of the guard's two slots.
    await this.#writeGuard();
    await this.#writeGuard();
    const from = this.#log.end;
    await this.trail.enter(network, { from, state: this.state });
    await this.#removeFailureMarker();
    return from;
  }

  /**
   * Returns the state at the end of the previous epoch, if this run began there. Only the first call returns it, and
   * the caller must close it.
   */
  takeEnded(): EndedState | undefined {
    const ended = this.#endedState;
    this.#endedState = undefined;
    return ended;
  }
}

/** The open resources of a host's store. */
export interface StoreResources {
  readonly directory: string;
  readonly keysDirectory: string;
  readonly files: FileSystem;
  /** For snapshots, past batches and copies of certificates. Unlike `files`, it never waits for disk space. */
  readonly optionalFiles: FileSystem;
  readonly state: StateStore;
  readonly blobs: BlobStore;
  readonly log: RecordLog;
  readonly trail: EpochTrail;
}
