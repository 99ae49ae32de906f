import { once } from "node:events";
import { BoundedMap, CodedError, type Digest } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { linkedAbort, type SsrfGuard } from "../../shared/http/index.ts";
import { downloadRange } from "../../shared/transfer/index.ts";
import type { Log } from "../telemetry/index.ts";
import { AttemptLimit } from "./attempt-limit.ts";
import { DeltaDownload } from "./delta-download.ts";
import { isAbsentAtSource, minimumRateFor, type SourceTimeouts } from "./fetch-options.ts";

/** A larger delta is worth fetching from several sources at once. */
const smallDeltaBytesMax = 4 * 1024 * 1024;

/** Blobs whose limits are remembered between attempts. */
const limitsMax = 1024;

/**
 * A blob that is fetched in a request of its own, and its base: a stored blob that probably shares most of its bytes.
 */
interface LargeBlob {
  readonly digest: Digest;
  readonly size: number;
  readonly base: Digest | undefined;
  /** Owner name of its partial file, if that is not the default. */
  readonly by?: string;
}

const claimKey = ({ digest, size }: Omit<LargeBlob, "base">): string => `${digest} ${size}`;
const transferKey = (source: string, blob: Omit<LargeBlob, "base">): string =>
  `${claimKey(blob)} ${source}`;

const digestsOf = (keys: Iterable<string>): ReadonlySet<string | undefined> =>
  new Set([...keys].map((key) => key.split(" ")[0]));

/** Waits for another caller's transfer. Rejects as that does, and ends early when `signal` aborts. */
async function join(
  transfer: Promise<void> | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (transfer === undefined) return;
  const { signal: linked, abort, end } = linkedAbort(signal);
  try {
    linked.throwIfAborted();
    await Promise.race([transfer, once(linked, "abort")]);
  } finally {
    abort();
    end();
  }
}

/** Fetches large blobs, one request each. It resumes interrupted transfers, and fetches only the delta if it can. */
export class LargeContent {
  readonly #blobs: BlobStore;
  readonly #intake: Pick<BlobStore, "putLarge">;
  readonly #deltas: DeltaDownload;
  readonly #onBytes: (source: string, bytes: number) => void;
  readonly #signal: AbortSignal;
  readonly #ssrfGuard: SsrfGuard | undefined;
  /**
   * Digest and size → transfer in progress. A size is only a claim, and a false one must delay no other. Bound: two per
   * update that is being fetched; an entry is removed when its transfer ends.
   */
  readonly #inFlight = new Map<string, Promise<void>>();
  /**
   * Blob and source → transfer for an update that is not ordered yet. Bound: the eight concurrent fetch requests that
   * `app/host/publishing` allows; an entry is removed when its transfer ends.
   */
  readonly #earlyTransfers = new Map<string, Promise<void>>();
  /** Digest and size → the limit of its transfers. Others wait for those, so it depends on no caller. */
  readonly #limits = new BoundedMap<string, AttemptLimit>(limitsMax, "oldest");
  readonly #sources: () => readonly string[];

  constructor(options: {
    /** The sources to which a slow one must give way. */
    readonly sources?: () => readonly string[];
    readonly blobs: BlobStore;
    /** If set, it stores whole blobs instead of `blobs`. */
    readonly intake?: Pick<BlobStore, "putLarge">;
    readonly log: Log;
    readonly onBytes: (source: string, bytes: number) => void;
    readonly signal: AbortSignal;
    readonly ssrfGuard?: SsrfGuard | undefined;
  }) {
    this.#sources = options.sources ?? (() => []);
    this.#ssrfGuard = options.ssrfGuard;
    this.#blobs = options.blobs;
    this.#intake = options.intake ?? options.blobs;
    this.#deltas = new DeltaDownload(options);
    this.#onBytes = options.onBytes;
    this.#signal = options.signal;
  }

  /** Returns the blobs among `digests` that are not in transit. */
  withoutRunning(digests: readonly Digest[]): readonly Digest[] {
    const running = digestsOf([...this.#inFlight.keys(), ...this.#earlyTransfers.keys()]);
    return digests.filter((digest) => !running.has(digest));
  }

  /** Fetches a blob. If another call is fetching it already, waits for that one, and fetches only if it failed. */
  async fetch(source: string, blob: LargeBlob, timeouts: SourceTimeouts): Promise<void> {
    await join(this.#earlyTransfers.get(transferKey(source, blob)), timeouts.signal).catch(
      (error: unknown) => {
        // A second attempt at a trickling source would take just as long.
        if (error instanceof CodedError && error.code === "TOO_SLOW") throw error;
      },
    );
    return this.#runExclusive(blob, { source, ...timeouts }, (own, signal) =>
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
    const key = transferKey(source, blob);
    const running = this.#earlyTransfers.get(key);
    if (running !== undefined) return running;
    if (this.#blobs.has(blob.digest) || this.#inFlight.has(claimKey(blob))) return;
    // No two transfers share a partial file: the first to end would remove the other's.
    const partial = { ...blob, base: undefined, by: `${blob.by}size${blob.size}` };
    const download = async (): Promise<void> => {
      try {
        await this.#download(source, partial, { timeoutMs });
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
    return this.#runExclusive(blob, { source, ...timeouts }, async (own, signal) => {
      const options = { ...timeouts, signal, base, changedMax: smallDeltaBytesMax };
      await this.#deltas.fetch(source, own, options).catch((error: unknown) => {
        if (!isAbsentAtSource(error)) throw error;
      });
    });
  }

  async #runExclusive(
    blob: LargeBlob,
    { source, signal = this.#signal }: SourceTimeouts & { readonly source: string },
    download: (own: LargeBlob, signal: AbortSignal) => Promise<void>,
  ): Promise<void> {
    const key = claimKey(blob);
    await join(this.#inFlight.get(key), signal).catch(() => undefined);
    signal.throwIfAborted();
    if (this.#blobs.has(blob.digest) || this.#inFlight.has(key)) return;
    // The transfer for another size has the usual partial file.
    const isContested = digestsOf(this.#inFlight.keys()).has(blob.digest);
    const own = isContested ? { ...blob, by: `size${blob.size}` } : blob;
    const limit = this.#limits.get(key) ?? new AttemptLimit(this.#sources, () => true);
    this.#limits.set(key, limit);
    const attempt = { source, signal, missing: new Map([[blob.digest, blob.size]]) };
    const transfer = limit
      .run(attempt, (limited) => download(own, limited))
      .finally(() => this.#inFlight.delete(key));
    this.#inFlight.set(key, transfer);
    await transfer;
  }

  async #download(source: string, blob: LargeBlob, timeouts: SourceTimeouts): Promise<void> {
    const { base, ...whole } = blob;
    const { digest, size, by } = whole;
    const offset = await this.#blobs.partialSize(digest, by);
    if (
      offset === 0 &&
      base !== undefined &&
      (await this.#deltas.fetch(source, blob, { ...timeouts, base }))
    )
      return;
    const { timeoutMs, signal = this.#signal } = timeouts;
    const minimumRate = minimumRateFor(timeouts, "large");
    const limits = { timeoutMs, minimumRate, signal, ssrfGuard: this.#ssrfGuard };
    const range = { start: offset, end: size, isBorrowed: true };
    // A source that is too slow is aborted, and the next one resumes at that offset.
    const { start, pieces, close } = await downloadRange(source, blob, range, limits);
    await this.#intake.putLarge({ ...whole, offset: start }, pieces).finally(close);
    this.#onBytes(source, size - start);
  }
}
