import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest } from "../../../core/base/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { blobsOf, type ChangeList, decodeLeaf, readUpdate } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { every, runInSlices, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { ChangeLists, ContentFetcher } from "../content/index.ts";
import { heightAt, snapshotsTree } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";
import type { Content } from "./content.ts";
import { type Heights, isKept, type Kept, keptHeights } from "./retention.ts";
import { walkTrees } from "./walk-trees.ts";

/** Result of a collection, or of a dry run. */
export interface CollectionReport {
  readonly heights: { readonly newest: number; readonly from: number; readonly more: number[] };
  readonly blobs: number;
  readonly removed: number;
  readonly removedBytes: number;
  /** Bytes given back to the disk by packs and abandoned downloads. Removed large blobs come on top. */
  readonly freedBytes: number;
  /** Blobs of kept heights that were missing here, and how many of them were fetched. */
  readonly missing: number;
  readonly fetched: number;
  readonly seconds: number;
}

/** Steps of a walk until other work has its turn. */
const stepsAtOnce = 2000;
const removedAtOnce = 2000;

/** Content that publishers upload, and that no height names yet. */
export interface Reserved {
  /** Whether an unfinished update that was begun here names this blob. */
  reserves(digest: Digest): boolean;
}

interface CollectorParts {
  readonly config: Pick<Config, "retain">;
  readonly verifier: Verifier;
  readonly store: { readonly blobs: BlobStore; readonly recoveredUntil: number };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: Content;
  readonly fetcher: ContentFetcher;
  readonly role: Pick<Role, "state">;
  readonly log: Log;
  readonly metrics: Metrics;
}

/**
 * Removes content that no kept height names, while the host runs. Heights are kept if the settings say so, if they have
 * a name, or if they are not complete yet. All change lists are kept, because others execute the order from them, and
 * so is the content of unfinished updates.
 */
export class GarbageCollector implements Service {
  readonly #parts: CollectorParts;
  readonly #reserved: Reserved | undefined;
  readonly #stop = new AbortController();
  #running: { readonly isDry: boolean; readonly report: Promise<CollectionReport> } | undefined;

  constructor(parts: CollectorParts, reserved: Reserved | undefined) {
    this.#parts = parts;
    this.#reserved = reserved;
  }

  start(signal: AbortSignal): void {
    signal.addEventListener("abort", () => this.#stop.abort(), { once: true });
    const { retain } = this.#parts.config;
    if (retain.heights === "all") return;
    void every(retain.every_s * 1000, signal, () => this.#runQuietly());
  }

  /** Resolves once no removal is in progress. What the next epoch needs is not known here. */
  async stop(): Promise<void> {
    this.#stop.abort();
    await this.#running?.report.catch(() => undefined);
  }

  async #runQuietly(): Promise<void> {
    await this.run().catch((error: unknown) => {
      if (!this.#stop.signal.aborted)
        this.#parts.log.error({ reason: String(error) }, "garbage collection failed");
    });
  }

  /**
   * Collects once. A call during a collection gets the result of that one. A dry run does not count as a collection,
   * nor the reverse: the later call waits. Rejects if it cannot determine what is needed, and once the collector stops.
   */
  async run({ isDry = false }: { readonly isDry?: boolean } = {}): Promise<CollectionReport> {
    while (this.#running !== undefined && this.#running.isDry !== isDry)
      await this.#running.report.catch(() => undefined);
    this.#stop.signal.throwIfAborted();
    const end = (): void => {
      this.#running = undefined;
    };
    this.#running ??= { isDry, report: this.#collect(isDry).finally(end) };
    return this.#running.report;
  }

  get #heights(): Heights {
    const { archive, heads } = this.#parts;
    const newest = heads.servedHeight;
    const timeOf = (height: number): number => archive.height(height)?.tsMs ?? 0;
    return { newest, nowMs: Date.now(), at: (tsMs) => heightAt(tsMs, newest, timeOf) };
  }

  async #collect(isDry: boolean): Promise<CollectionReport> {
    const { config, content, fetcher, store, metrics, log } = this.#parts;
    const startedAt = performance.now();
    const heights = this.#heights;
    // A host whose disk was lost may hold the last copies in its bucket, and learns only from others what they are.
    if (heights.newest === 0)
      throw new CodedError(
        "INCOMPLETE",
        "nothing is served here yet, so all content may be needed",
      );
    if (this.#parts.role.state.commit.index < store.recoveredUntil)
      throw new CodedError(
        "INCOMPLETE",
        "this host is still executing its log, which may name any content; try again later",
      );
    const kept = keptHeights(config.retain, heights, await this.#named(heights.newest));
    if (!isDry) content.retainer.keep(kept);
    const live = new Live(this.#parts, { kept, signal: this.#stop.signal });
    await live.walk();
    // A height may have got its name after its content was removed.
    const missing = live.missing.size;
    const lacking = isDry ? missing : await fetcher.ifThere(live.missing);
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
        from: kept.from,
        more: [...kept.more].sort((a, b) => a - b),
      },
      blobs,
      removed,
      removedBytes,
      freedBytes,
      missing,
      fetched: missing - lacking,
      seconds,
    };
    log.info({ ...report, isDry }, "garbage collection finished");
    return report;
  }

  /** Heights that have a name now. Rejects if a name cannot be read, because its height must be kept. */
  async #named(newest: number): Promise<readonly number[]> {
    const { archive, store } = this.#parts;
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
    live: Live,
    isDry: boolean,
  ): Promise<{ readonly blobs: number; readonly removed: number; readonly removedBytes: number }> {
    const { blobs } = this.#parts.store;
    const done = { blobs: 0, removed: 0, removedBytes: 0 };
    let batch: { readonly digest: Digest; readonly size: number }[] = [];
    const flush = async (): Promise<void> => {
      // No other code runs between the last check and the removal.
      while (!live.isCurrent) await live.walk();
      live.throwIfStopped();
      const gone = batch.filter(({ digest }) => !live.has(digest) && !this.#isReserved(digest));
      done.removed += gone.length;
      done.removedBytes += gone.reduce((sum, { size }) => sum + size, 0);
      batch = [];
      if (!isDry && gone.length > 0) await blobs.remove(gone.map(({ digest }) => digest));
    };
    for await (const blob of blobs.all()) {
      done.blobs++;
      if (live.has(blob.digest)) continue;
      batch.push(blob);
      if (batch.length >= removedAtOnce) await flush();
    }
    await flush();
    return done;
  }

  #isReserved(digest: Digest): boolean {
    return this.#reserved?.reserves(digest) === true;
  }
}

/** Pause before leaves that were executed and not stored yet are read again, milliseconds. */
const notWrittenMs = 5;

/** Hexadecimal digits of a digest that tell blobs apart. If two blobs share them, one may be kept needlessly. */
const prefixDigits = 13;

/** The content that is needed. It grows while the host runs. */
class Live {
  readonly #parts: CollectorParts;
  readonly #kept: Kept;
  readonly #signal: AbortSignal;
  /** Bound: one collection: one per directory node of kept heights; a `Set` holds 16.7 million. */
  readonly #seen = new Set<Digest>();
  /** Bound: one collection: one number per kept file; a `Set` holds 16.7 million. */
  readonly #prefixes = new Set<number>();
  /** Missing blobs of kept heights → their sizes, bytes. Bound: one collection: the missing content of kept heights. */
  readonly missing = new Map<Digest, number>();
  /**
   * Pending update → its change list until that was read, then `read`. Bound: one collection: `pendingUpdatesMax`, and
   * updates accepted while it runs.
   */
  readonly #pending = new Map<Digest, Digest | "read">();
  #walked = 0;
  #leaves = 0;

  constructor(
    parts: CollectorParts,
    { kept, signal }: { readonly kept: Kept; readonly signal: AbortSignal },
  ) {
    this.#parts = parts;
    this.#kept = kept;
    this.#signal = signal;
  }

  /** Throws once the host leaves the epoch. What it needs from then on is not known here. */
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
   * Whether everything accepted and executed so far is included. Executed heights and leaves are stored a little later.
   */
  get isCurrent(): boolean {
    const { role, store } = this.#parts;
    const { log, pending, height } = role.state;
    if (this.#leaves < log.size || this.#walked < height) return false;
    for (const id of pending.keys()) {
      const list = this.#pending.get(id);
      if (list === undefined || (list !== "read" && store.blobs.has(list))) return false;
    }
    return true;
  }

  /** Includes everything up to the newest height. Rejects if a directory cannot be read. */
  async walk(): Promise<void> {
    this.throwIfStopped();
    await this.#walkPending();
    const { archive, content } = this.#parts;
    for (let next = archive.height(this.#walked + 1); next !== undefined; ) {
      // Heights that are not complete yet are needed, kept or not.
      const isNeeded = isKept(this.#kept, next.height) || next.height > content.height;
      if (isNeeded) await this.#walkTrees(next.trees);
      this.#walked = next.height;
      next = archive.height(this.#walked + 1);
    }
    await this.#walkLog();
  }

  async #walkTrees(trees: Digest | undefined): Promise<void> {
    const { archive, content, store } = this.#parts;
    const { blobs } = store;
    const { holding } = content.retainer;
    let steps = 0;
    for (const met of walkTrees(archive.nodes, trees, { seen: this.#seen, holding })) {
      if (met.kind === "damaged")
        throw new CodedError(
          "STORAGE_STATE_CORRUPT",
          `the directory ${met.root} cannot be read; look with: smalti fsck --repair`,
        );
      if (met.kind === "file") {
        this.#add(met.digest);
        if (!blobs.has(met.digest)) this.missing.set(met.digest, met.size);
      }
      if (++steps % stepsAtOnce !== 0) continue;
      await setImmediate();
      this.throwIfStopped();
    }
  }

  /** Includes the change lists of all finished updates. */
  async #walkLog(): Promise<void> {
    const { archive, role } = this.#parts;
    for (; this.#leaves < role.state.log.size; this.#leaves++) {
      const stored = archive.leaf(this.#leaves);
      if (stored === undefined) return void (await sleep(notWrittenMs));
      const leaf = decodeLeaf(stored);
      if (leaf.ok && leaf.value.kind === "update") this.#add(leaf.value.changes);
      if (this.#leaves % stepsAtOnce === stepsAtOnce - 1) await setImmediate();
    }
  }

  /** Includes the content of pending updates. */
  async #walkPending(): Promise<void> {
    for (const { id, wire } of [...this.#parts.role.state.pending.values()])
      if (this.#pending.get(id) !== "read") await this.#walkUpdate(id, wire);
  }

  async #walkUpdate(id: Digest, wire: Uint8Array): Promise<void> {
    const { fetcher, store, verifier } = this.#parts;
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
  // A malformed list names no blobs.
  return changes.ok ? changes.value : { tree: "", baseHeight: 0, changes: [] };
}
