import { setImmediate } from "node:timers/promises";
import { bigEndian, CodedError, type Digest, readBigEndian } from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import { stateKeys } from "../../../core/mirror/index.ts";
import type { BlobStore, SizedBlob } from "../../../io/ports/index.ts";
import type { CollectionReport } from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import { type HostStore, readOfferedSnapshot } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import { CollectionSchedule } from "./collection-schedule.ts";
import { LiveSet, type LiveSetDeps } from "./live-set.ts";
import type { LoggedUpdate } from "./logged-updates.ts";
import { MissingContent } from "./missing-content.ts";
import { type NamedHeights, readNamedHeights } from "./named-heights.ts";
import { prunerFor } from "./prune-history.ts";
import {
  firstRetainedHeight,
  heightsNewestFirst,
  type RetainedHeights,
  selectRetainedHeights,
} from "./retention.ts";
import { RetentionClock } from "./retention-clock.ts";
import { UploadLeases } from "./upload-leases.ts";

/** Blobs that are checked and removed in one iteration of the event loop. */
const removeBatchSize = 1000;
const clockSavedEveryMs = 300_000;
/** How long some sources of past directories can delay the first collection by not responding, milliseconds. */
const directoriesWaitMs = 7 * 86_400_000;

/** Content that publishers are uploading, and that no height references yet. */
export interface BlobReservations {
  /** Whether an unfinished update that was submitted to this host references this blob. */
  reserves(digest: Digest): boolean;
}

interface CollectorDeps extends LiveSetDeps {
  readonly config: Pick<Config, "retain">;
  readonly network: Network;
  readonly store: Pick<HostStore, "state" | "blobs" | "batches" | "recoveredUntil">;
  readonly heads: Heads;
  readonly reserve?: { prepareCollection(): Promise<void> };
  /** Whether the time that a quorum signs may come from this host alone. */
  readonly isOwnClock?: boolean;
  readonly recovered?: readonly LoggedUpdate[];
  readonly log: Log;
  readonly metrics: Metrics;
}

/** The numbers and bytes of the blobs that a sweep found, and of those that it removed. */
type SweepTotals = Record<"blobs" | "bytes" | "removed" | "removedBytes", number>;

/**
 * Online mark-and-sweep garbage collection: removes the content and the history that no retained height references. A
 * height is retained if the settings say so, if it has a name, or if its content is not complete yet. The content of
 * unfinished updates stays, and so do the change lists that other hosts need to execute this host's batches.
 */
export class GarbageCollector implements Service {
  readonly #deps: CollectorDeps;
  readonly #reservations: BlobReservations | undefined;
  readonly #schedule: CollectionSchedule;
  readonly #clock: RetentionClock;
  readonly #stop = new AbortController();
  #running: { readonly isDry: boolean; readonly report: Promise<CollectionReport> } | undefined;
  #checking: Promise<unknown> = Promise.resolve();

  constructor(deps: CollectorDeps, reservations: BlobReservations | undefined) {
    this.#deps = deps;
    this.#reservations = reservations;
    this.#schedule = new CollectionSchedule(deps.store.state, deps.archive);
    const startedMs = Date.now();
    this.#clock = new RetentionClock(deps.store.state, {
      isPaced: deps.isOwnClock === true,
      initialMs: () => this.#lastPublishedBefore(startedMs),
    });
  }

  /** The time of the last height before `tsMs`, or else `tsMs`; `undefined` while the log is being replayed. */
  #lastPublishedBefore(tsMs: number): number | undefined {
    const { archive, role, store } = this.#deps;
    if (role.state.commit.index < store.recoveredUntil) return undefined;
    return archive.publishedMs(archive.heightAt(tsMs - 1, role.state.height)) ?? tsMs;
  }

  start(signal: AbortSignal): void {
    signal.addEventListener("abort", () => this.#stop.abort(), { once: true });
    const { retain } = this.#deps.config;
    this.#clock.advance();
    void every(clockSavedEveryMs, signal, async () => void this.#clock.advance()).catch(
      () => undefined,
    );
    if (retain.heights === "all") return;
    void every(retain.every_s * 1000, signal, async () => {
      this.#checking = this.runIfDue().catch((error: unknown) => {
        if (!this.#stop.signal.aborted)
          this.#deps.log.error({ reason: String(error) }, "garbage collection failed");
      });
      await this.#checking;
    });
  }

  /** Resolves once no removal is in progress. This collector cannot know which content the next epoch needs. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#checking;
    await this.#running?.report.catch(() => undefined);
  }

  /** Applies the retention settings, and runs a collection if the {@link CollectionSchedule} says so. */
  async runIfDue(): Promise<CollectionReport | undefined> {
    if (this.#deps.heads.servedHeight === 0) return undefined;
    const { retainer } = this.#deps.content;
    const { retained: after } = await this.#selectRetained();
    const { retained: before, holding } = retainer;
    const isDue = await this.#schedule.isDue({ before, after, holding, nowMs: Date.now() });
    if (isDue || retainer.hasSkippedAny(after)) return this.run();
    // A collection that began meanwhile has set newer heights.
    if (retainer.retained === before) retainer.setRetained(after);
    return undefined;
  }

  /**
   * Runs one collection. A call during a collection shares its result. A dry run and a real one never share a result:
   * the later call waits. Rejects if it cannot determine the live content, and after the collector has stopped.
   */
  async run({ isDry = false }: { readonly isDry?: boolean } = {}): Promise<CollectionReport> {
    while (this.#running !== undefined && this.#running.isDry !== isDry)
      await this.#running.report.catch(() => undefined);
    this.#stop.signal.throwIfAborted();
    const clearRunning = (): void => {
      this.#running = undefined;
    };
    this.#running ??= { isDry, report: this.#collect(isDry).finally(clearRunning) };
    return this.#running.report;
  }

  /** Lets collections delete the content that only lost directories name. */
  acceptLoss(): void {
    this.#deps.store.state.write([[stateKeys.directoriesLost, undefined]]);
  }

  /** No retained directory is lost. A host that has all others too may still be about to install a snapshot. */
  #onWalked(): void {
    const { archive } = this.#deps;
    if (archive.hasLostDirectories && archive.directoriesFrom > 0) this.acceptLoss();
  }

  async #selectRetained(): Promise<{
    readonly newest: number;
    readonly named: NamedHeights;
    readonly retained: RetainedHeights;
  }> {
    const { archive, config, heads, role, store } = this.#deps;
    const newest = heads.servedHeight;
    // A host that lost its disk may have the last copies in its bucket, and must first learn from peers which are live.
    if (newest === 0)
      throw new CodedError(
        "INCOMPLETE",
        "this host serves no height yet, so any content may be needed; try again later",
      );
    if (role.state.commit.index < store.recoveredUntil)
      throw new CodedError(
        "INCOMPLETE",
        "this host is still replaying its write-ahead log, which may reference any content; try again later",
      );
    const newestMs = archive.publishedMs(newest) ?? 0;
    const at = (tsMs: number): number => archive.heightAt(tsMs, newest);
    const named = await readNamedHeights(this.#deps, role.state.height);
    const signedMs = Math.max(heads.leaseS * 1000, role.state.tsMs);
    const timeline = { newest, newestMs, nowMs: this.#clock.now(signedMs), at };
    // A clock that lags keeps heights for longer, but does not bring back those that are dropped.
    const byLocalClock = firstRetainedHeight(config.retain, { ...timeline, nowMs: Date.now() });
    const fromMin = Math.min(this.#deps.content.retainer.retained.from, byLocalClock);
    const retained = selectRetainedHeights(config.retain, { ...timeline, fromMin }, named.heights);
    return { newest, named, retained };
  }

  async #collect(isDry: boolean): Promise<CollectionReport> {
    const { archive, content, fetcher, store, metrics, log } = this.#deps;
    const startedAt = performance.now();
    await this.#deps.reserve?.prepareCollection();
    const { newest, named, retained } = await this.#selectRetained();
    if (!isDry) content.retainer.setRetained(retained);
    const { signal } = this.#stop;
    const pruner = prunerFor({ state: store.state, archive, retained }, this.#deps.role.state);
    if (!isDry) await this.#fetchDirectories(heightsNewestFirst(retained, newest));
    // While a host fetches its past, it may store content whose directories are yet to come.
    const isFetchingPast = store.state.get(stateKeys.firstHeight) !== undefined;
    if (isFetchingPast && archive.directoriesFrom > 0)
      throw new CodedError("INCOMPLETE", "this host is still fetching its past; try again later");
    const live = new LiveSet(this.#deps, {
      retained,
      uploads: this.#unorderedLists(),
      firstLeaf: pruner === undefined ? 0 : this.#firstNeededLeaf(retained),
      pruner: isDry ? undefined : pruner,
      directoriesFrom: archive.directoriesFrom,
      refusesGaps: archive.hasLostDirectories,
      signal,
    });
    // A height may have been named after its content was removed.
    const missing = new MissingContent(store.blobs, content.retainer.takedowns, async (wanted) =>
      isDry ? wanted.size : fetcher.fetchAvailable(wanted),
    );
    await live.mark(missing);
    for (const digest of named.blobs) live.blobs.add(digest);
    const { bytes, ...swept } = await this.#sweep(live, isDry);
    await live.pruneHistory();
    const freedBytes = isDry ? 0 : await store.blobs.compact();
    const seconds = (performance.now() - startedAt) / 1000;
    if (!isDry) {
      this.#onWalked();
      const items = Math.max(live.work, swept.blobs - swept.removed);
      this.#schedule.onCollected({ items, bytes: bytes - swept.removedBytes }, Date.now());
      metrics.gcDeleted.inc(swept.removed);
      metrics.gcSeconds.set(seconds);
    }
    const report = {
      heights: { newest, from: retained.from, more: [...retained.more].sort((a, b) => a - b) },
      ...swept,
      freedBytes,
      missing: missing.count,
      fetched: missing.count - missing.unavailable,
      seconds,
    };
    log.info(
      { ...report, removedEntries: pruner?.removed ?? 0, isDry },
      "garbage collection finished",
    );
    return report;
  }

  /** Uploads that are in progress have reservations. Interrupted ones give way when space is short, unless they are logged. */
  #unorderedLists(): readonly Digest[] {
    const { archive, store, recovered = [] } = this.#deps;
    const logged = recovered.flatMap(({ id, list }) => (archive.outcome(id) ? [] : list));
    if (store.blobs.space.hasRefused) return logged;
    return [...logged, ...new UploadLeases(store.state, archive).lists(Date.now())];
  }

  /**
   * Fetches the missing directories of retained heights. A host that restored a snapshot may store content that only
   * those directories name, so this rejects while a host that may have them does not respond.
   */
  async #fetchDirectories(heights: Iterable<number>): Promise<void> {
    const { content, store } = this.#deps;
    const outcome = await content.fetchDirectories(heights, this.#stop.signal);
    this.#stop.signal.throwIfAborted();
    const stored = store.state.get(stateKeys.directoriesDeadline);
    const nowMs = Date.now();
    const deadlineMs = stored === undefined ? nowMs + directoriesWaitMs : readBigEndian(stored);
    const mustWait =
      outcome === "none-responded"
        ? deadlineMs > 0
        : outcome === "some-responded" && deadlineMs > nowMs;
    store.state.write([[stateKeys.directoriesDeadline, bigEndian(mustWait ? deadlineMs : 0, 6)]]);
    if (mustWait)
      throw new CodedError(
        "INCOMPLETE",
        "this host lacks directories of retained heights, and a host that may have them does not respond; try again later",
      );
  }

  /**
   * Returns the first leaf of the log whose change list must stay. A list goes one epoch after its batch, because a
   * follower may have received that batch without the list, and only together with its height.
   */
  #firstNeededLeaf({ from }: RetainedHeights): number {
    const { archive, config, network, role, store } = this.#deps;
    const offered = config.retain.history === "epoch" && readOfferedSnapshot(store.state);
    const start = offered ? epochOf(network, offered.epoch - 1)?.parent?.at : undefined;
    if (start === undefined || store.batches.has(start.commit.index)) return 0;
    const first = Math.min(from, ...[...role.state.stages.values()].map(({ opened }) => opened));
    return Math.min(start.size, archive.height(first - 1)?.leaf ?? 0);
  }

  async #sweep(live: LiveSet, isDry: boolean): Promise<SweepTotals> {
    const { blobs } = this.#deps.store;
    const totals = { blobs: 0, bytes: 0, removed: 0, removedBytes: 0 };
    let batch: { readonly digest: Digest; readonly size: number }[] = [];
    const isGarbage = ({ digest }: { readonly digest: Digest }): boolean =>
      !live.blobs.has(digest) && this.#reservations?.reserves(digest) !== true;
    const removeBatch = async (): Promise<void> => {
      const garbage = batch.filter(isGarbage);
      totals.removed += garbage.length;
      totals.removedBytes += garbage.reduce((sum, { size }) => sum + size, 0);
      batch = [];
      if (!isDry && garbage.length > 0) await blobs.remove(garbage.map(({ digest }) => digest));
      await setImmediate();
    };
    for await (const blob of storedAndSuspect(blobs)) {
      this.#stop.signal.throwIfAborted();
      totals.blobs++;
      totals.bytes += blob.size;
      if (live.blobs.has(blob.digest)) continue;
      if (batch.push(blob) >= removeBatchSize) await live.whenCurrent(removeBatch);
    }
    await live.whenCurrent(removeBatch);
    return totals;
  }
}

async function* storedAndSuspect(blobs: BlobStore): AsyncGenerator<SizedBlob> {
  yield* blobs.all();
  yield* blobs.suspects.all();
}
