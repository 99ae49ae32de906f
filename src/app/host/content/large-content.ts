import { createHash } from "node:crypto";
import { once } from "node:events";
import { BoundedMap, CodedError, type Digest } from "../../../core/base/index.ts";
import {
  BlobError,
  type BlobStore,
  type PartialBlob,
  StorageError,
} from "../../../io/ports/index.ts";
import {
  hasLocalCode,
  linkedAbort,
  type Progress,
  type SsrfGuard,
} from "../../shared/http/index.ts";
import { downloadRange } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import { DeltaDownload } from "./delta-download.ts";
import { briefTimeouts, isAbsentAtSource, type SourceTimeouts } from "./fetch-options.ts";

/** A larger delta is worth fetching from several sources at once. */
const smallDeltaBytesMax = 4 * 1024 * 1024;
/** Another update's transfer is awaited for as long as the blob takes at this rate, bytes per millisecond. */
const ampleBytesPerMs = 4000;
/** The number of blobs that are remembered as disputed. */
const disputedMax = 1024;

/**
 * A blob that is fetched in a request of its own, and its base: a stored blob that probably shares most of its bytes.
 */
interface LargeBlob {
  readonly digest: Digest;
  readonly size: number;
  readonly base: Digest | undefined;
  /** The change list of the update for which it is fetched. */
  readonly changes?: Digest | undefined;
}

/** A blob with the owner name of its partial file. */
type Download = Omit<LargeBlob, "changes"> & { readonly by?: string };

interface Transfer {
  readonly done: Promise<void>;
  readonly blob: LargeBlob;
  readonly source: string;
  readonly abort: () => void;
}

/** The owner name of the partial file of a blob that is fetched for an update. */
export const fetchOwner = (changes: Digest, size: number): string =>
  `fetch${changes.slice(0, 32)}size${size}`;

const ignore = (): undefined => undefined;
const claimKey = ({ digest, size }: Omit<LargeBlob, "base">): string => `${digest} ${size}`;
const sourceKey = (source: string, blob: Omit<LargeBlob, "base">): string =>
  `${claimKey(blob)} ${source}`;

/** Waits for another caller's transfer. Rejects as that does, and ends early when `signal` aborts, or after `ms`. */
async function join(
  transfer: Promise<void> | undefined,
  signal: AbortSignal | undefined,
  ms?: number,
): Promise<void> {
  if (transfer === undefined) return;
  const { signal: linked, abort, end } = linkedAbort(signal);
  const timer = ms === undefined ? undefined : setTimeout(abort, Math.min(ms, 2 ** 31 - 1));
  try {
    linked.throwIfAborted();
    await Promise.race([transfer, once(linked, "abort")]);
  } finally {
    clearTimeout(timer);
    abort();
    end();
  }
}

/**
 * Fetches large blobs, one request each. It resumes interrupted transfers, and fetches only the delta if it can. Any
 * publisher can name any digest, so each update has its own transfers and partial files, and can delay no other one.
 */
export class LargeContent {
  readonly #blobs: BlobStore;
  readonly #intake: Pick<BlobStore, "putLarge">;
  readonly #deltas: DeltaDownload;
  readonly #onBytes: (source: string, bytes: number) => void;
  readonly #signal: AbortSignal;
  readonly #ssrfGuard: SsrfGuard | undefined;
  /** Bound: two per fetch; an entry is removed when its transfer ends. */
  readonly #transfers = new Set<Transfer>();
  /**
   * Blob and source → transfer for an update that is not ordered yet. Bound: the eight concurrent fetch requests that
   * `app/host/publishing` allows; an entry is removed when its transfer ends.
   */
  readonly #earlyTransfers = new Map<string, Promise<void>>();
  /** Attempts that wait for another update's transfer, by its blob and source. Bound: two per fetch. */
  readonly #followers = new Set<{ readonly key: string; readonly progress: Progress }>();

  /**
   * Blobs whose resumed transfer was corrupt → the owners of their partial files. Any of its sources may have lied, so
   * each has a file of its own from then on. An entry has one owner per source and update.
   */
  readonly #disputed = new BoundedMap<string, Set<string>>(disputedMax, "least-recent");

  /** Blob → the sources, at most two, whose delta did not yield it. The base or the checksums may be the cause too. */
  readonly #wrongDeltas = new BoundedMap<string, readonly string[]>(disputedMax, "least-recent");

  constructor(options: {
    readonly blobs: BlobStore;
    /** If set, it stores whole blobs instead of `blobs`. */
    readonly intake?: Pick<BlobStore, "putLarge">;
    readonly log: Log;
    readonly onBytes: (source: string, bytes: number) => void;
    readonly signal: AbortSignal;
    readonly ssrfGuard?: SsrfGuard | undefined;
  }) {
    this.#ssrfGuard = options.ssrfGuard;
    this.#blobs = options.blobs;
    this.#intake = options.intake ?? options.blobs;
    this.#deltas = new DeltaDownload(options);
    this.#onBytes = options.onBytes;
    this.#signal = options.signal;
  }

  /** Returns the blobs among `digests` that are not in transit. */
  withoutRunning(digests: readonly Digest[]): readonly Digest[] {
    const running = new Set([...this.#earlyTransfers.keys()].map((key) => key.split(" ")[0]));
    for (const { blob } of this.#transfers) running.add(blob.digest);
    return digests.filter((digest) => !running.has(digest));
  }

  /** The running transfers of a blob with this size. */
  #transfersOf(blob: Omit<LargeBlob, "base">): readonly Transfer[] {
    return [...this.#transfers].filter((one) => claimKey(one.blob) === claimKey(blob));
  }

  /** Fetches a blob. If another call is fetching it already, waits for that one, and fetches only if it failed. */
  async fetch(source: string, blob: LargeBlob, timeouts: SourceTimeouts): Promise<void> {
    const key = sourceKey(source, blob);
    await this.#follow(key, this.#earlyTransfers.get(key), timeouts).catch((error: unknown) => {
      // A second attempt at a trickling source would take just as long.
      if (hasLocalCode(error, "TOO_SLOW")) throw error;
    });
    return this.#runExclusive({ source, blob }, timeouts, (own, signal) =>
      this.#download(source, own, { ...timeouts, signal }),
    );
  }

  /**
   * Fetches a blob before its update is ordered. The source may be dishonest, so no transfer from another source waits
   * for this one or resumes its partial file.
   */
  async fetchEarly(
    source: string,
    blob: Omit<LargeBlob, "base"> & { readonly by: string },
    timeoutMs: number,
  ): Promise<void> {
    const key = sourceKey(source, blob);
    const running = this.#earlyTransfers.get(key);
    if (running !== undefined) return running;
    if (this.#blobs.has(blob.digest) || this.#transfersOf(blob).length > 0) return;
    // No two transfers share a partial file: the first to end would remove the other's.
    const partial = { ...blob, base: undefined, by: `${blob.by}size${blob.size}` };
    const download = async (): Promise<void> => {
      try {
        await this.#download(source, partial, briefTimeouts(timeoutMs));
      } finally {
        await this.#blobs.removePartial(partial);
      }
    };
    const transfer = download().finally(() => this.#earlyTransfers.delete(key));
    this.#earlyTransfers.set(key, transfer);
    await transfer;
  }

  /** Fetches a blob as a delta, only if the source has all of it and it differs little from its base. */
  fetchIfSmallDelta(source: string, blob: LargeBlob, timeouts: SourceTimeouts): Promise<void> {
    const { base } = blob;
    if (base === undefined) return Promise.resolve();
    return this.#runExclusive({ source, blob }, timeouts, async (own, signal) => {
      const options = { ...timeouts, signal, base, changedMax: smallDeltaBytesMax };
      await this.#deltas.fetch(source, own, options).catch((error: unknown) => {
        if (!isAbsentAtSource(error)) throw error;
      });
    });
  }

  async #runExclusive(
    { source, blob }: Pick<Transfer, "source" | "blob">,
    { signal = this.#signal, progress }: SourceTimeouts,
    download: (own: Download, signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const { changes, ...whole } = blob;
    const own = changes === undefined ? whole : { ...whole, by: fetchOwner(changes, blob.size) };
    const hasWaited = this.#transfersOf(blob).length > 0;
    if (hasWaited)
      await this.#awaitOthers({ source, blob }, { signal, ...(progress && { progress }) });
    signal.throwIfAborted();
    if (this.#blobs.has(blob.digest)) return hasWaited ? this.#blobs.removePartial(own) : undefined;
    if (this.#transfersOf(blob).some((one) => one.blob.changes === changes)) return;
    const { signal: linked, abort, end } = linkedAbort(signal);
    const done = download(own, linked)
      .catch((error: unknown) => {
        // Only an abort because another transfer has stored the blob is no failure.
        const isOvertaken = linked.aborted && this.#blobs.size(blob.digest) === blob.size;
        if (!isOvertaken || error instanceof StorageError) throw error;
        return this.#blobs.removePartial(own);
      })
      .finally(() => {
        this.#transfers.delete(transfer);
        end();
        if (this.#blobs.has(blob.digest))
          for (const other of this.#transfersOf(blob)) other.abort();
      });
    const transfer = { source, blob, done, abort };
    this.#transfers.add(transfer);
    await done;
  }

  /**
   * Waits for the running transfers of a blob. One for another update is worth only as long as a fast one takes, unless
   * it is from the same source: a second request would not be faster.
   */
  async #awaitOthers(
    { source, blob }: Pick<Transfer, "source" | "blob">,
    attempt: Partial<SourceTimeouts>,
  ): Promise<void> {
    const { signal } = attempt;
    const find = (test: (one: Transfer) => boolean): Transfer | undefined =>
      this.#transfersOf(blob).find(test);
    const isOwn = (one: Transfer): boolean => one.blob.changes === blob.changes;
    if (find(isOwn) === undefined)
      await join(find(() => true)?.done, signal, blob.size / ampleBytesPerMs).catch(ignore);
    const own = find(isOwn);
    if (own !== undefined) return join(own.done, signal).catch(ignore);
    const atSource = find((one) => one.source === source)?.done;
    await this.#follow(sourceKey(source, blob), atSource, attempt).catch(ignore);
  }

  /** Waits for another update's transfer from the same source. Its progress counts as that of the caller's attempt. */
  async #follow(
    key: string,
    transfer: Promise<void> | undefined,
    { signal, progress }: Partial<SourceTimeouts>,
  ): Promise<void> {
    if (transfer === undefined || progress === undefined) return join(transfer, signal);
    const follower = { key, progress };
    this.#followers.add(follower);
    await progress.waitFor(join(transfer, signal)).finally(() => this.#followers.delete(follower));
  }

  async #download(
    source: string,
    { base, ...blob }: Download,
    timeouts: SourceTimeouts,
  ): Promise<void> {
    const partial = this.#partialFor(source, blob);
    const offset = await this.#blobs.partialSize(blob.digest, partial.by);
    const isDelta =
      offset === 0 && (await this.#fetchDelta(source, { ...partial, base }, timeouts));
    if (!isDelta)
      await this.#downloadFrom(source, { ...partial, offset }, timeouts).catch((error: unknown) => {
        const isMixed = offset > 0 && partial === blob;
        if (!isMixed || !(error instanceof BlobError) || error.code !== "BLOB_CORRUPT") throw error;
        this.#disputed.set(claimKey(blob), this.#disputed.get(claimKey(blob)) ?? new Set());
        return this.#downloadFrom(
          source,
          { ...this.#partialFor(source, blob), offset: 0 },
          timeouts,
        );
      });
    if (!this.#blobs.has(blob.digest)) return;
    for (const by of this.#disputed.get(claimKey(blob)) ?? [])
      await this.#blobs.removePartial({ ...blob, by });
    this.#disputed.delete(claimKey(blob));
  }

  /** Returns whether the blob is stored. Rejects at its first wrong delta, so that another source gets a turn. */
  async #fetchDelta(
    source: string,
    { base, ...blob }: Download,
    timeouts: SourceTimeouts,
  ): Promise<boolean> {
    const key = claimKey(blob);
    const wrong = this.#wrongDeltas.get(key) ?? [];
    if (base === undefined || wrong.includes(source) || wrong.length > 1) return false;
    const onWrong = (): void => {
      this.#wrongDeltas.set(key, [...wrong, source]);
      if (wrong.length === 0)
        throw new CodedError("INCOMPLETE", `the delta does not yield blob ${blob.digest}`);
    };
    return this.#deltas.fetch(source, blob, { ...timeouts, base, onWrong });
  }

  /** Sources share a partial file, so that one can resume another's transfer, unless the blob is disputed. */
  #partialFor(source: string, blob: Omit<Download, "base">): Omit<Download, "base"> {
    const owners = this.#disputed.get(claimKey(blob));
    if (owners === undefined) return blob;
    const by = `${blob.by ?? ""}from${createHash("sha256").update(source).digest("hex").slice(0, 16)}`;
    owners.add(by);
    return { ...blob, by };
  }

  async #downloadFrom(source: string, blob: PartialBlob, timeouts: SourceTimeouts): Promise<void> {
    const own = sourceKey(source, blob);
    const onBytes = (bytes: number): void => {
      for (const { key, progress } of this.#followers) if (key === own) progress.add(bytes);
    };
    const limits = { signal: this.#signal, ...timeouts, onBytes, ssrfGuard: this.#ssrfGuard };
    const range = { start: blob.offset, end: blob.size, isBorrowed: true };
    const { start, pieces, close } = await downloadRange(source, blob, range, limits);
    await this.#intake.putLarge({ ...blob, offset: start }, pieces).finally(close);
    this.#onBytes(source, blob.size - start);
  }
}
