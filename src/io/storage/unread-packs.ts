import { BoundedMap, messageOf } from "../../core/base/index.ts";
import { BucketError } from "../ports/index.ts";
import { packNumber } from "./blob-location.ts";
import type { BucketSurvey } from "./bucket-survey.ts";
import type { ClaimedBucket } from "./claimed-bucket.ts";
import type { ColdIndex } from "./cold-index.ts";
import type { ImmutableFiles } from "./immutable-files.ts";
import {
  fingerprintOfObject,
  identifyPack,
  isSamePack,
  listedSize,
  objectReader,
} from "./pack-objects.ts";
import { packedRecords } from "./packed-records.ts";
import { headBytes } from "./record-reader.ts";

/** The least time between two searches for a missing blob, milliseconds. */
const searchPauseMs = { routine: 60_000, forced: 1000 };
/** Backoff between the attempts to read a pack, after an error and after a gap; milliseconds. */
const retry = { firstMs: 500, errorMaxMs: 600_000, gapMaxMs: 7 * 86_400_000 };
/** A forced search repeats a read at the earliest after this multiple of its duration. */
const forcedPauseFactor = 10;
/** A pack counts as damaged after this many reads in a row with a gap. */
const gapsMax = 3;
const trackedMax = 4096;

/** The attempts to read one pack. Times are those of the monotonic clock. */
interface Attempts {
  readonly count: number;
  readonly gaps: number;
  readonly routineFromMs: number;
  readonly forcedFromMs: number;
  readonly error: string | undefined;
}

interface UnreadDeps {
  readonly bucket: ClaimedBucket;
  readonly index: ColdIndex;
  readonly files: ImmutableFiles;
  readonly survey: BucketSurvey;
  readonly signal: AbortSignal;
  /** Called when a pack is no longer unread. */
  readonly onRead: () => void;
}

/**
 * Reads the packs in the bucket that the index does not describe, and stores their blobs again. They exist after a backup
 * was restored, a response was lost, or a rebuild could not read them. Until then, none is deleted or overwritten.
 */
export class UnreadPacks {
  readonly #deps: UnreadDeps;
  readonly #attempts = new BoundedMap<string, Attempts>(trackedMax, "oldest");
  /** When a search last compared each pack with its fingerprint. */
  readonly #identifiedMs = new BoundedMap<string, number>(trackedMax, "oldest");
  #queue: Promise<unknown> = Promise.resolve();

  constructor(deps: UnreadDeps) {
    this.#deps = deps;
  }

  /** Whether no blob may be missing from the index, apart from those in attached packs that cannot be read. */
  get isSettled(): boolean {
    const { index } = this.#deps;
    const isSettled = (name: string): boolean =>
      index.sizeOf(name) !== undefined && this.#attempts.has(name);
    return index.unread.every(isSettled);
  }

  /** Damage to an attached pack that the index describes is not reported here: its blobs become suspects. */
  get problem(): string | undefined {
    const { index } = this.#deps;
    for (const name of index.unread) {
      const { gaps = 0, error } = this.#attempts.get(name) ?? {};
      if (error !== undefined) return `${name} may have files that this host lacks: ${error}`;
      const isDescribed = index.sizeOf(name) !== undefined && index.fingerprint(name) !== undefined;
      if (gaps >= gapsMax && !isDescribed)
        return `${name} is damaged in the bucket, and may have files that this host lacks; if that lasts, delete the object`;
    }
    return undefined;
  }

  /** The time until {@link step} has work again, milliseconds. */
  get idleMs(): number {
    const dueMs = this.#deps.index.unread.reduce(
      (earliest, name) => Math.min(earliest, this.#dueMs(name, "routineFromMs")),
      Number.POSITIVE_INFINITY,
    );
    return Math.max(0, dueMs - performance.now());
  }

  /** Reads one pack, so that uploads and evictions free the disk in between. */
  async step(): Promise<void> {
    const name = this.#deps.index.unread.find((one) => this.#isDue(one, "routineFromMs"));
    if (name !== undefined) await this.#read(name, "routineFromMs");
  }

  /** Looks for a small blob that the host misses. `pack` is its location, if it has one. Throws BucketError. */
  async search(pack: string | undefined, isForced: boolean): Promise<void> {
    const { bucket, index, survey } = this.#deps;
    const sinceMs = performance.now() - searchPauseMs[isForced ? "forced" : "routine"];
    if (survey.lastMs < sinceMs) await survey.listPacks();
    if (pack !== undefined && (this.#identifiedMs.get(pack) ?? sinceMs) <= sinceMs) {
      this.#identifiedMs.set(pack, performance.now());
      const found = await identifyPack(bucket, pack, index.fingerprint(pack));
      if (found === "unknown") index.setUnread(pack, true);
    }
    if (isForced) for (const name of index.unread) await this.#read(name, "forcedFromMs");
  }

  /** A damaged pack that its operator has deleted does not wait for its backoff. */
  #dueMs(name: string, kind: "routineFromMs" | "forcedFromMs"): number {
    const attempts = this.#attempts.get(name);
    const isGone = this.#deps.survey.vanished.has(name) && attempts?.error === undefined;
    return attempts?.[isGone ? "forcedFromMs" : kind] ?? 0;
  }

  #isDue(name: string, kind: "routineFromMs" | "forcedFromMs"): boolean {
    const { files, index, signal } = this.#deps;
    const isPaused = performance.now() < this.#dueMs(name, kind);
    return index.isUnread(name) && !isPaused && files.canAdopt && !signal.aborted;
  }

  /** One read runs at a time. A failure is recorded, and not thrown. */
  async #read(name: string, kind: "routineFromMs" | "forcedFromMs"): Promise<void> {
    this.#queue = this.#queue.then(() =>
      this.#isDue(name, kind) ? this.#attempt(name) : undefined,
    );
    await this.#queue;
  }

  async #attempt(name: string): Promise<void> {
    const startedMs = performance.now();
    let { count = 0, gaps = 0 } = this.#attempts.get(name) ?? {};
    let error: string | undefined;
    try {
      const onError = (cause: unknown): never => {
        error = messageOf(cause);
        throw cause;
      };
      gaps = (await this.#takeOver(name, { isLastTry: gaps + 1 >= gapsMax, onError }))
        ? 0
        : gaps + 1;
      if (gaps === gapsMax && error === undefined) await this.#deps.survey.onDamaged(name);
    } catch (cause) {
      error = messageOf(cause);
    }
    const nowMs = performance.now();
    const maxMs = error === undefined ? retry.gapMaxMs : retry.errorMaxMs;
    const routineFromMs = nowMs + Math.min(maxMs, retry.firstMs * 2 ** count++);
    const forcedFromMs = nowMs + forcedPauseFactor * (nowMs - startedMs);
    this.#attempts.set(name, { count, gaps, routineFromMs, forcedFromMs, error });
  }

  /** Stores the blobs of a pack, and releases an unattached one for deletion. Returns false if it stays unread, because of a gap. */
  async #takeOver(
    name: string,
    { isLastTry, onError }: { readonly isLastTry: boolean; onError(cause: unknown): never },
  ): Promise<boolean> {
    const { bucket, index, files } = this.#deps;
    const bytes = await listedSize(bucket, name);
    if (bytes === undefined) {
      if ((await bucket.get(name, 0, 1)) !== undefined)
        throw new BucketError(bucket.where, `${name} exists, but the listing omits it`);
      return this.#finish(name);
    }
    this.#deps.survey.vanished.delete(name);
    // The copies must not wait for the deletion of a pack that waits for them.
    await files.seal({ firstOpen: packNumber(index.unread.at(-1) ?? name) + 1 });
    const found = await bucket.unlessUnreadable(async () =>
      (await this.#adopt(name, bytes).catch(onError))
        ? fingerprintOfObject(bucket, name, bytes)
        : undefined,
    );
    if (!found && !(isLastTry && (await this.#isOwnAndUnneeded(name, bytes)))) return false;
    const [before, isAttached] = [index.fingerprint(name), index.sizeOf(name) !== undefined];
    // An attached pack is given up only by a compaction, or for an intact local file.
    if (!isAttached) index.detach(name, { isDispensable: true });
    index.setFingerprint(name, found ?? { bytes });
    this.#finish(name);
    if (isAttached && found && !(before && isSamePack(before, found)))
      await this.#deps.survey.onDamaged(name);
    return true;
  }

  #finish(name: string): true {
    this.#deps.index.setUnread(name, false);
    this.#deps.onRead();
    return true;
  }

  /** Returns whether the blobs account for all bytes of the pack. */
  async #adopt(name: string, end: number): Promise<boolean> {
    const { bucket, files, index, survey } = this.#deps;
    let explained = 0;
    async function* blobs(): AsyncGenerator<Uint8Array> {
      for await (const { bytes } of packedRecords(objectReader(bucket, name), { start: 0, end })) {
        explained += headBytes + bytes.length;
        yield bytes;
      }
    }
    await files.adopt(
      blobs(),
      (pack) =>
        index.sizeOf(pack) !== undefined && (survey.vanished.has(pack) || index.isUnread(pack)),
    );
    return explained === end;
  }

  /** Whether a damaged object is the host's own upload, of which it needs nothing. */
  async #isOwnAndUnneeded(name: string, bytes: number): Promise<boolean> {
    const { index, files } = this.#deps;
    if (!index.isDetached(name) || bytes > (index.fingerprint(name)?.bytes ?? -1)) return false;
    return index.isDispensable(name) || files.isIntactLocally(name, await files.localSize(name));
  }
}
