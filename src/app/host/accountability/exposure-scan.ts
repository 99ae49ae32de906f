import { setTimeout as sleep } from "node:timers/promises";
import { type Digest, hasCode, hasRule, protocolVersions } from "../../../core/base/index.ts";
import {
  epochOf,
  firstEpochOf,
  lineageOf,
  type Network,
  refoundingsOf,
  supportsThresholdKeys,
} from "../../../core/committee/index.ts";
import { type AcceptedBatch, messagesOf } from "../../../core/consensus/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type MirrorState, messageKinds } from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Notifier, Service } from "../../shared/async/index.ts";
import type { Archive, HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { type Complaint, complaintIn, secretIn, secretsIn } from "./complaints.ts";
import {
  complaintsMax,
  decodeExposureRecord,
  type ExposureRecord,
  encodeExposureRecord,
} from "./exposure-record.ts";

/**
 * Whether an ordered complaint may have revealed shares of a secret. `history-dropped`: none is known, but this host
 * lacks batches from the secret's lifetime.
 */
type Exposure = "exposed" | "none" | "history-dropped" | "scanning";

/** Not replicated: hosts have different parts of the history. */
const recordKey = "meta/exposure";
/** Pause between two passes, after an error, and in an idle network, milliseconds. */
const pauseMs = { pass: 250, error: 60_000, idle: 600_000 };
/** The scan works for `sliceMs` milliseconds, and then sleeps `restFactor` times as long. */
const sliceMs = 10;
const restFactor = 3;
/** Batches between two writes of the record, unless they changed a finding. A larger backlog counts as `scanning`. */
const backlogMax = 1000;

/** Bound: a constant. */
const scannedKinds: ReadonlySet<number> = new Set([
  messageKinds.joint,
  messageKinds.evidence,
  messageKinds.change,
  messageKinds.update,
]);

interface ScanDeps {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly role: { readonly state: MirrorState };
  readonly store: {
    readonly state: Pick<StateStore, "get" | "write">;
    readonly batches: Pick<HostStore["batches"], "batch" | "nextStored">;
    readonly past: Pick<HostStore["past"], "isBackfilling">;
  };
  readonly archive: Pick<Archive, "evidence" | "outcome">;
  readonly notifier: Notifier;
  readonly log: Log;
}

/** The last commit before an epoch. */
const startOf = (network: Network): number => network.parent?.at.commit.index ?? 0;

/**
 * Finds the threshold keys and embargoes that a {@link Complaint} may have exposed: those that were created before one.
 * Every writer receives shares of every secret that exists in its epoch, so it does not matter who complained, or about
 * what. Reads each batch once, and none while the network has no secret.
 */
export class ExposureScan implements Service {
  readonly #deps: ScanDeps;
  readonly #record: ExposureRecord;
  /** The value of `scanned` in the store; `undefined` if a finding is not stored yet. */
  #savedAt: number | undefined;
  #sliceStartMs = 0;

  constructor(deps: ScanDeps) {
    const { network, store, role } = deps;
    this.#deps = deps;
    const record = decodeExposureRecord(store.state.get(recordKey));
    this.#savedAt = record.scanned;
    // A refounded network reuses the indexes of the discarded batches.
    for (const { epoch, commit } of refoundingsOf(network)) {
      if (epoch <= record.epoch) continue;
      record.scanned = Math.min(record.scanned, commit.index);
      record.lastComplaint = Math.min(record.lastComplaint, commit.index);
      for (const [id, position] of record.secrets)
        record.secrets.set(id, Math.min(position, commit.index));
    }
    // No secret survives a split.
    record.scanned = Math.max(record.scanned, startOf(firstEpochOf(network)));
    record.epoch = network.epoch;
    const { protocol = protocolVersions.oldest } = network.genesis;
    if (hasRule("shareKeys", { protocol })) record.upgradedEpoch = 0;
    else if (hasRule("shareKeys", role.state)) record.upgradedEpoch ??= network.epoch;
    this.#record = record;
  }

  /** `id`: the change that requested a key, or the update that began an embargo. */
  exposureOf(id: Digest): Exposure {
    const { secrets, lastComplaint, lastMissing, scanned } = this.#record;
    if (!this.#mayHaveComplaints) return "none";
    const createdAt = secrets.get(id);
    if (createdAt !== undefined && createdAt <= lastComplaint) return "exposed";
    if (createdAt === undefined || this.#lastToScan > scanned + backlogMax) return "scanning";
    return createdAt <= lastMissing ? "history-dropped" : "none";
  }

  get #mayHaveComplaints(): boolean {
    const { network, role } = this.#deps;
    return this.#record.upgradedEpoch !== 0 && supportsThresholdKeys(network, role.state);
  }

  /** The newest commit at protocol version 1, as far as this host knows. */
  get #lastToScan(): number {
    const { upgradedEpoch } = this.#record;
    const { index } = this.#deps.role.state.commit;
    return upgradedEpoch === undefined ? index : Math.min(index, this.#endOf(upgradedEpoch - 1));
  }

  start(signal: AbortSignal): void {
    const { network, newest } = this.#deps;
    if (network === newest && this.#record.upgradedEpoch !== 0) void this.#run(signal);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { notifier, role, log } = this.#deps;
    while (!signal.aborted && !notifier.isClosed) {
      const { index } = role.state.commit;
      let restMs = pauseMs.pass;
      const isDone = await this.scan(signal).catch((error: unknown) => {
        if (!signal.aborted) log.warn({ reason: String(error) }, "cannot scan for complaints");
        restMs = pauseMs.error;
        return false;
      });
      await sleep(restMs, undefined, { signal, ref: false }).catch(() => undefined);
      if (isDone)
        await notifier.pauseUntil(() => role.state.commit.index !== index, {
          ms: pauseMs.idle,
          signal,
        });
    }
  }

  /** Scans up to the current state. Returns false if it has to wait for batches. */
  async scan(signal: AbortSignal): Promise<boolean> {
    const record = this.#record;
    const last = this.#lastToScan;
    const secrets = this.#mayHaveComplaints ? secretsIn(this.#deps.role.state) : new Set<Digest>();
    for (const id of record.secrets.keys()) if (!secrets.has(id)) record.secrets.delete(id);
    if (secrets.size === 0) {
      // Later secrets begin after every complaint so far.
      record.scanned = Math.max(record.scanned, last);
      return true;
    }
    this.#sliceStartMs = performance.now();
    while (record.scanned < last) {
      if (!(await this.#scanNext(secrets, signal))) return false;
      this.#save();
    }
    for (const id of secrets) this.#recordSecret(id, () => this.#earliestPosition(id));
    this.#save();
    return true;
  }

  /** Scans the next batch, or skips a gap. Returns false if that batch has not arrived yet. */
  async #scanNext(secrets: ReadonlySet<Digest>, signal: AbortSignal): Promise<boolean> {
    const { network, store, log } = this.#deps;
    const index = this.#record.scanned + 1;
    const stored = store.batches.nextStored(index) ?? Number.POSITIVE_INFINITY;
    if (stored > index) {
      // Only earlier epochs are ever dropped.
      if (index > startOf(network) || store.past.isBackfilling) return false;
      await this.#skipGap(Math.min(stored - 1, startOf(network), this.#lastToScan), signal);
      return true;
    }
    const batch = await store.batches.batch(index).catch((error: unknown) => {
      if (!hasCode(error, "STORAGE_LOG_CORRUPT")) throw error;
      log.warn({ commit: index }, "cannot scan a damaged batch for complaints");
    });
    signal.throwIfAborted();
    if (batch) await this.#scanBatch(batch, secrets, signal);
    else await this.#skipGap(index, signal);
    this.#record.scanned = index;
    return true;
  }

  async #scanBatch(
    { index, payloads }: AcceptedBatch,
    secrets: ReadonlySet<Digest>,
    signal: AbortSignal,
  ): Promise<void> {
    const segments = payloads.flatMap((payload) => payload.segments);
    for (const segment of segments.filter(({ kind }) => scannedKinds.has(kind)))
      for (const wire of messagesOf(segment)) {
        const id = secretIn(segment.kind, wire, this.#deps.network.group);
        if (id !== undefined && secrets.has(id))
          // It may have been ordered before, in a batch that is missing.
          this.#recordSecret(id, () => Math.min(index, this.#earliestInGap(id)));
        const complaint = complaintIn(segment.kind, wire, this.#deps);
        if (complaint !== undefined) this.#recordComplaint(complaint, index);
        await this.#throttle(signal);
      }
    await this.#throttle(signal);
  }

  /** Skips the batches up to `last`. Of their complaints, only those that convicted a writer are still stored. */
  async #skipGap(last: number, signal: AbortSignal): Promise<void> {
    const { network, archive } = this.#deps;
    const first = this.#record.scanned + 1;
    for (const [, wire] of archive.evidence()) {
      const complaint = complaintIn(messageKinds.evidence, wire, this.#deps);
      const epoch = complaint && epochOf(network, complaint.epoch);
      if (complaint === undefined || epoch === undefined) continue;
      if (startOf(epoch) < last && this.#endOf(epoch.epoch) >= first)
        this.#recordComplaint(complaint, last);
    }
    Object.assign(this.#record, { scanned: last, lastMissing: last });
    this.#savedAt = undefined;
    await this.#throttle(signal);
  }

  #recordSecret(id: Digest, position: () => number): void {
    if (this.#record.secrets.has(id)) return;
    this.#record.secrets.set(id, position());
    this.#savedAt = undefined;
  }

  #recordComplaint({ id, epoch }: Complaint, index: number): void {
    const record = this.#record;
    if (record.complaints.has(id)) return;
    record.complaints.add(id);
    for (const oldest of record.complaints)
      if (record.complaints.size > complaintsMax) record.complaints.delete(oldest);
    // A complaint refers to a dealing of its own epoch, however late it was ordered.
    record.lastComplaint = Math.max(record.lastComplaint, Math.min(index, this.#endOf(epoch)));
    this.#savedAt = undefined;
  }

  /** The last commit of an epoch. */
  #endOf(epoch: number): number {
    const next = epochOf(this.#deps.network, epoch + 1);
    return next === undefined ? Number.POSITIVE_INFINITY : startOf(next);
  }

  /** The first commit of the epoch in which a secret was created: its first shares are for the writers of that epoch. */
  #earliestPosition(id: Digest): number {
    const { network, archive } = this.#deps;
    const leaf = archive.outcome(id)?.leaf ?? Number.POSITIVE_INFINITY;
    const epoch = lineageOf(network).findLast(({ parent }) => (parent?.at.size ?? 0) <= leaf);
    return startOf(epoch ?? network) + 1;
  }

  #earliestInGap(id: Digest): number {
    const earliest = this.#earliestPosition(id);
    return earliest <= this.#record.lastMissing ? earliest : Number.POSITIVE_INFINITY;
  }

  #save(): void {
    const record = this.#record;
    if (this.#savedAt !== undefined && record.scanned < this.#savedAt + backlogMax) return;
    this.#deps.store.state.write([[recordKey, encodeExposureRecord(record)]]);
    this.#savedAt = record.scanned;
  }

  /**
   * Leaves most of the CPU to the host. Rejects once this host has left the epoch, because the next epoch then owns the
   * store.
   */
  async #throttle(signal: AbortSignal): Promise<void> {
    const workedMs = performance.now() - this.#sliceStartMs;
    if (workedMs >= sliceMs) {
      await sleep(Math.min(workedMs * restFactor, pauseMs.pass), undefined, { signal });
      this.#sliceStartMs = performance.now();
    }
    signal.throwIfAborted();
  }
}
