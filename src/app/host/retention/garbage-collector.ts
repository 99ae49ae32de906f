import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { blobsOf, type ChangeList, decodeLeaf, readUpdate } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import type { CollectionReport } from "../../shared/api/index.ts";
import { every, runInSlices, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { ChangeLists, ContentFetcher } from "../content/index.ts";
import { heightAt, snapshotsTree } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import type { ContentManager } from "./content-manager.ts";
import {
  type HeightTimeline,
  isHeightRetained,
  type RetainedHeights,
  selectRetainedHeights,
} from "./retention.ts";
import { walkTrees } from "./walk-trees.ts";

/** Steps of a walk before it yields to the event loop. */
const stepsPerYield = 2000;
const removeBatchSize = 2000;

/** Content that publishers are uploading, and that no height references yet. */
export interface BlobReservations {
  /** Whether an unfinished update that was submitted to this host references this blob. */
  reserves(digest: Digest): boolean;
}

interface CollectorDeps {
  readonly config: Pick<Config, "retain">;
  readonly verifier: Verifier;
  readonly store: { readonly blobs: BlobStore; readonly recoveredUntil: number };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: ContentManager;
  readonly fetcher: ContentFetcher;
  readonly role: Pick<Role, "state">;
  readonly log: Log;
  readonly metrics: Metrics;
}

/**
 * Online mark-and-sweep garbage collection: removes content that no retained height references. A height is retained if
 * the settings say so, if it has a name, or if its content is not complete yet. All change lists are kept, because
 * other hosts need them to execute past batches. So is the content of unfinished updates.
 */
export class GarbageCollector implements Service {
  readonly #deps: CollectorDeps;
  readonly #reservations: BlobReservations | undefined;
  readonly #stop = new AbortController();
  #running: { readonly isDry: boolean; readonly report: Promise<CollectionReport> } | undefined;

  constructor(deps: CollectorDeps, reservations: BlobReservations | undefined) {
    this.#deps = deps;
    this.#reservations = reservations;
  }

  start(signal: AbortSignal): void {
    signal.addEventListener("abort", () => this.#stop.abort(), { once: true });
    const { retain } = this.#deps.config;
    if (retain.heights === "all") return;
    void every(retain.every_s * 1000, signal, () => this.#runAndLogErrors());
  }

  /** Resolves once no removal is in progress. This collector cannot know which content the next epoch needs. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running?.report.catch(() => undefined);
  }

  async #runAndLogErrors(): Promise<void> {
    await this.run().catch((error: unknown) => {
      if (!this.#stop.signal.aborted)
        this.#deps.log.error({ reason: String(error) }, "garbage collection failed");
    });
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

  get #heights(): HeightTimeline {
    const { archive, heads } = this.#deps;
    const newest = heads.servedHeight;
    const timeOf = (height: number): number => archive.height(height)?.tsMs ?? 0;
    return { newest, nowMs: Date.now(), at: (tsMs) => heightAt(tsMs, newest, timeOf) };
  }

  async #collect(isDry: boolean): Promise<CollectionReport> {
    const { config, content, fetcher, store, metrics, log } = this.#deps;
    const startedAt = performance.now();
    const heights = this.#heights;
    // A host that lost its disk may have the last copies in its bucket, and must first learn from peers which are live.
    if (heights.newest === 0)
      throw new CodedError(
        "INCOMPLETE",
        "this host serves no height yet, so any content may be needed; try again later",
      );
    if (this.#deps.role.state.commit.index < store.recoveredUntil)
      throw new CodedError(
        "INCOMPLETE",
        "this host is still replaying its write-ahead log, which may reference any content; try again later",
      );
    const retained = selectRetainedHeights(
      config.retain,
      heights,
      await this.#namedHeights(heights.newest),
    );
    if (!isDry) content.retainer.setRetained(retained);
    const live = new LiveSet(this.#deps, { retained, signal: this.#stop.signal });
    await live.walk();
    // A height may have been named after its content was removed.
    const missing = live.missing.size;
    const unavailable = isDry ? missing : await fetcher.fetchAvailable(live.missing);
    const { blobs, removed, removedBytes } = await this.#remove(live, isDry);
    const freedBytes = isDry ? 0 : await store.blobs.compact();
    const seconds = (performance.now() - startedAt) / 1000;
    if (!isDry) {
      metrics.gcDeleted.inc(removed);
      metrics.gcSeconds.set(seconds);
    }
    const report = {
      heights: {
        newest: heights.newest,
        from: retained.from,
        more: [...retained.more].sort((a, b) => a - b),
      },
      blobs,
      removed,
      removedBytes,
      freedBytes,
      missing,
      fetched: missing - unavailable,
      seconds,
    };
    log.info({ ...report, isDry }, "garbage collection finished");
    return report;
  }

  /**
   * Returns the heights that currently have a name. Rejects if a name cannot be read, because its height must be
   * retained.
   */
  async #namedHeights(newest: number): Promise<readonly number[]> {
    const { archive, store } = this.#deps;
    const record = archive.height(newest);
    const tree = record && archive.entry(record, snapshotsTree, []);
    if (tree?.kind !== "directory") return [];
    const named: number[] = [];
    for (const { entry } of archive.directories.list(tree.root)) {
      if (entry.kind !== "file") continue;
      const text = Buffer.from(await store.blobs.read(entry.digest))
        .toString()
        .trim();
      if (/^\d{1,15}$/.test(text)) named.push(Number(text));
    }
    return named;
  }

  async #remove(
    live: LiveSet,
    isDry: boolean,
  ): Promise<{ readonly blobs: number; readonly removed: number; readonly removedBytes: number }> {
    const { blobs } = this.#deps.store;
    const totals = { blobs: 0, removed: 0, removedBytes: 0 };
    let batch: { readonly digest: Digest; readonly size: number }[] = [];
    const flush = async (): Promise<void> => {
      // No other code runs between the last check and the removal.
      while (!live.isCurrent) await live.walk();
      live.throwIfStopped();
      const garbage = batch.filter(({ digest }) => !live.has(digest) && !this.#isReserved(digest));
      totals.removed += garbage.length;
      totals.removedBytes += garbage.reduce((sum, { size }) => sum + size, 0);
      batch = [];
      if (!isDry && garbage.length > 0) await blobs.remove(garbage.map(({ digest }) => digest));
    };
    for await (const blob of blobs.all()) {
      totals.blobs++;
      if (live.has(blob.digest)) continue;
      batch.push(blob);
      if (batch.length >= removeBatchSize) await flush();
    }
    await flush();
    return totals;
  }

  #isReserved(digest: Digest): boolean {
    return this.#reservations?.reserves(digest) === true;
  }
}

/** Delay in milliseconds before another attempt to read leaves that were executed but not stored yet. */
const leafRetryMs = 5;

/** Hexadecimal digits of a digest that identify a blob. If two blobs share them, one may be kept needlessly. */
const prefixDigits = 13;

/** The mark phase: the set of blobs that are needed. It grows while the host runs. */
class LiveSet {
  readonly #deps: CollectorDeps;
  readonly #retained: RetainedHeights;
  readonly #signal: AbortSignal;
  /** Bound: one per directory node of the retained heights, for one collection; a `Set` holds 16.7 million. */
  readonly #seen = new Set<Digest>();
  /** Bound: one number per retained file, for one collection; a `Set` holds 16.7 million. */
  readonly #prefixes = new Set<number>();
  /** Sizes in bytes of the missing blobs. Bound: the missing content of the retained heights, for one collection. */
  readonly missing = new Map<Digest, number>();
  /**
   * Maps each pending update to the digest of its change list, or to `read` once that list was read. Bound:
   * `pendingUpdatesMax` plus the updates accepted during the collection.
   */
  readonly #pending = new Map<Digest, Digest | "read">();
  #walkedHeight = 0;
  #walkedLeaves = 0;

  constructor(
    deps: CollectorDeps,
    { retained, signal }: { readonly retained: RetainedHeights; readonly signal: AbortSignal },
  ) {
    this.#deps = deps;
    this.#retained = retained;
    this.#signal = signal;
  }

  /** Throws once the host leaves the epoch, because this set does not cover what the next epoch needs. */
  throwIfStopped(): void {
    this.#signal.throwIfAborted();
  }

  has(digest: Digest): boolean {
    return this.#prefixes.has(Number.parseInt(digest.slice(0, prefixDigits), 16));
  }

  #add(digest: Digest): void {
    this.#prefixes.add(Number.parseInt(digest.slice(0, prefixDigits), 16));
  }

  /**
   * Whether everything accepted and executed so far is marked. Heights and leaves are stored shortly after their
   * execution.
   */
  get isCurrent(): boolean {
    const { role, store } = this.#deps;
    const { log, pending, height } = role.state;
    if (this.#walkedLeaves < log.size || this.#walkedHeight < height) return false;
    for (const id of pending.keys()) {
      const list = this.#pending.get(id);
      if (list === undefined || (list !== "read" && store.blobs.has(list))) return false;
    }
    return true;
  }

  /** Marks everything up to the newest height. Rejects if a directory cannot be read. */
  async walk(): Promise<void> {
    this.throwIfStopped();
    await this.#walkPending();
    const { archive, content } = this.#deps;
    for (let next = archive.height(this.#walkedHeight + 1); next !== undefined; ) {
      // Incomplete heights are needed even if they are not retained.
      const isNeeded =
        isHeightRetained(this.#retained, next.height) || next.height > content.height;
      if (isNeeded) await this.#walkTrees(next.trees);
      this.#walkedHeight = next.height;
      next = archive.height(this.#walkedHeight + 1);
    }
    await this.#walkLog();
  }

  async #walkTrees(trees: Digest | undefined): Promise<void> {
    const { archive, content, store } = this.#deps;
    const { blobs } = store;
    const { holding } = content.retainer;
    let steps = 0;
    for (const item of walkTrees(archive.nodes, trees, { seen: this.#seen, holding })) {
      if (item.kind === "damaged")
        throw new CodedError(
          "STORAGE_STATE_CORRUPT",
          `the directory ${item.root} cannot be read; check this host with: smalti fsck --repair`,
        );
      if (item.kind === "file") {
        this.#add(item.digest);
        if (!blobs.has(item.digest)) this.missing.set(item.digest, item.size);
      }
      if (++steps % stepsPerYield !== 0) continue;
      await setImmediate();
      this.throwIfStopped();
    }
  }

  /** Marks the change lists of all finished updates. */
  async #walkLog(): Promise<void> {
    const { archive, role } = this.#deps;
    for (; this.#walkedLeaves < role.state.log.size; this.#walkedLeaves++) {
      const stored = archive.leaf(this.#walkedLeaves);
      if (stored === undefined) return void (await sleep(leafRetryMs));
      const leaf = decodeLeaf(stored);
      if (leaf.ok && leaf.value.kind === "update") this.#add(leaf.value.changes);
      if (this.#walkedLeaves % stepsPerYield === stepsPerYield - 1) await setImmediate();
    }
  }

  /** Marks the content of pending updates. */
  async #walkPending(): Promise<void> {
    for (const { id, wire } of [...this.#deps.role.state.pending.values()])
      if (this.#pending.get(id) !== "read") await this.#walkUpdate(id, wire);
  }

  async #walkUpdate(id: Digest, wire: Uint8Array): Promise<void> {
    const { fetcher, store, verifier } = this.#deps;
    const update = readUpdate(wire, undefined, verifier);
    if (!update.ok) return;
    const { digest } = update.value.record.changes;
    this.#add(digest);
    const list = store.blobs.has(digest) ? await readList(fetcher.lists, digest) : undefined;
    for (const blob of list === undefined ? [] : blobsOf(list).keys()) this.#add(blob);
    this.#pending.set(id, list === undefined ? digest : "read");
  }
}

async function readList(lists: ChangeLists, digest: Digest): Promise<ChangeList | undefined> {
  const list = await lists.read(digest).catch(() => undefined);
  if (list === undefined) return undefined;
  const changes = await runInSlices(list.read());
  // A malformed list references no blobs.
  return changes.ok ? changes.value : { tree: "", baseHeight: 0, changes: [] };
}
