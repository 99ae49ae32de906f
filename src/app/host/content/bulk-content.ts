import { Readable } from "node:stream";
import { type Digest, limits } from "../../../core/base/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { FairQueue, forEachConcurrent } from "../../shared/async/index.ts";
import type { BulkItem, SsrfGuard } from "../../shared/http/index.ts";
import { freeBuffer } from "../../shared/http/index.ts";
import { downloadMany, type SourceRanking } from "../../shared/transfer/index.ts";
import { checkSize, isLocalFault, type SourceTimeouts } from "./fetch-options.ts";

/** Size limit of a blob in a bulk response, bytes. It is held in memory, and its transfer cannot be resumed. */
export const bulkItemBytesMax: number = 4 * 1024 * 1024;

const blobsPerRequest = 512;
/** Each request covers a source's whole window, so the link stays busy while one of them waits for the disk. */
const concurrentRequests = 3;
/** A request is for at most this many bytes and one more blob. Servers cut off a response at twice as many. */
const requestBytesMax = limits.bulkBytesMax / 2;
const storeBatchBytes = 4 * 1024 * 1024;
/** Blobs with a file of their own that one request makes durable at a time. */
const concurrentFiles = 4;
/**
 * What the requests of all updates to one source may buffer at once, on either side. Shorter requests than `free` never
 * wait, so small updates pass a burst of large ones. Bytes.
 */
const bufferedBytes = { max: 16 * storeBatchBytes, free: 64 * 1024 };

interface BulkFetch extends SourceTimeouts {
  readonly missing: Map<Digest, number>;
}

interface BulkDeps {
  readonly blobs: BlobStore;
  readonly ranking: SourceRanking;
  readonly onBytes: (source: string, bytes: number) => void;
  readonly ssrfGuard: SsrfGuard | undefined;
}

/** Fetches blobs of up to {@link bulkItemBytesMax}, many in one request. */
export class BulkContent {
  readonly #deps: BulkDeps;
  /** The first blob of a request → its bytes that have arrived but are not stored. Bound: the requests in progress. */
  readonly #buffered = new Map<Digest, { bytes: number }>();
  readonly #queue = new FairQueue<string>(bufferedBytes.max);

  constructor(deps: BulkDeps) {
    this.#deps = deps;
  }

  /** Bytes that have arrived but are not stored yet. All those of a request count for its first blob. */
  bufferedBytes(digest: Digest): number {
    return this.#buffered.get(digest)?.bytes ?? 0;
  }

  /** Fetches `wanted` blobs from a source. Removes from `missing` those that are durable now. */
  async fetch(source: string, wanted: readonly Digest[], request: BulkFetch): Promise<void> {
    const groups = this.#groups(source, wanted, request.missing);
    const failures: unknown[] = [];
    try {
      await forEachConcurrent(groups, concurrentRequests, (group) =>
        this.#fetchInTurn(source, group, request).catch((error: unknown) => {
          failures.push(error);
          throw error;
        }),
      );
    } catch (first) {
      // A local fault, such as a storage error, must not be hidden by an earlier failure of the source.
      throw failures.find(isLocalFault) ?? first;
    }
  }

  /** Splits blobs into requests. Each is sized by the source's window at the time when it starts. */
  *#groups(
    source: string,
    wanted: readonly Digest[],
    missing: Map<Digest, number>,
  ): Generator<ReadonlySet<Digest>> {
    const meter = this.#deps.ranking.meterOf(source);
    let group = new Set<Digest>();
    let bytes = 0;
    for (const digest of wanted) {
      if (this.#dropIfStored(digest, missing)) continue;
      group.add(digest);
      bytes += missing.get(digest) ?? 0;
      const isFull = bytes >= Math.min(meter.windowBytes, requestBytesMax);
      if (group.size < blobsPerRequest && !isFull) continue;
      yield group;
      [group, bytes] = [new Set(), 0];
    }
    if (group.size > 0) yield group;
  }

  /** Waits for room among the requests to a source. That time counts against the source. */
  async #fetchInTurn(
    source: string,
    group: ReadonlySet<Digest>,
    request: BulkFetch,
  ): Promise<void> {
    const { missing, signal, progress } = request;
    const bytes = [...group].reduce((sum, digest) => sum + (missing.get(digest) ?? 0), 0);
    if (bytes <= bufferedBytes.free) return this.#fetchGroup(source, group, request);
    let onTurn = (): void => undefined;
    void progress?.waitFor(new Promise<void>((resolve) => (onTurn = resolve)));
    const fetch = (): Promise<void> => {
      onTurn();
      const lacking = [...group].filter(
        (digest) => missing.has(digest) && !this.#dropIfStored(digest, missing),
      );
      return this.#fetchGroup(source, new Set(lacking), request);
    };
    await this.#queue
      .run(source, Math.min(bytes, storeBatchBytes), fetch, { signal })
      .finally(onTurn);
  }

  /** A local copy or the fetch for another update may have supplied a blob since the round began. */
  #dropIfStored(digest: Digest, missing: Map<Digest, number>): boolean {
    const isStored = this.#deps.blobs.size(digest) === (missing.get(digest) ?? 0);
    if (isStored) missing.delete(digest);
    return isStored;
  }

  async #fetchGroup(
    source: string,
    digests: ReadonlySet<Digest>,
    { missing, ...timeouts }: BulkFetch,
  ): Promise<void> {
    const { ranking, ssrfGuard, onBytes } = this.#deps;
    const [first] = digests;
    const buffered = { bytes: 0 };
    if (first === undefined) return;
    this.#buffered.set(first, buffered);
    const transfer = {
      ...timeouts,
      meter: ranking.meterOf(source),
      ssrfGuard,
      onBytes: (count: number): void => {
        buffered.bytes += count;
      },
    };
    const sizes = [...digests].map((digest) => missing.get(digest) ?? 0);
    const itemBytesMax = Math.max(limits.packedBlobBytesMax, ...sizes);
    const batch: BulkItem[] = [];
    let bytes = 0;
    try {
      for await (const item of downloadMany(source, { digests, itemBytesMax }, transfer)) {
        batch.push(item);
        bytes += item.bytes.length;
        onBytes(source, item.bytes.length);
        if (bytes < storeBatchBytes) continue;
        await this.#store(batch.splice(0), missing);
        [buffered.bytes, bytes] = [buffered.bytes - bytes, 0];
      }
    } finally {
      // Also store what a source sent before it failed: on a slow link, no response may ever complete.
      await this.#store(batch, missing).finally(() => {
        if (this.#buffered.get(first) === buffered) this.#buffered.delete(first);
      });
    }
  }

  async #store(items: readonly BulkItem[], missing: Map<Digest, number>): Promise<void> {
    if (items.length === 0) return;
    const { blobs } = this.#deps;
    const isPacked = ({ bytes }: BulkItem): boolean => bytes.length <= limits.packedBlobBytesMax;
    const onStored = ({ digest, bytes }: BulkItem): void => {
      checkSize(digest, blobs.size(digest) ?? bytes.length, missing.get(digest) ?? bytes.length);
      missing.delete(digest);
    };
    const packed = items.filter(isPacked);
    await blobs.putSmall(packed);
    for (const item of packed) onStored(item);
    const files = items.filter((item) => !isPacked(item));
    await forEachConcurrent(files, concurrentFiles, async (item) => {
      const { digest, bytes } = item;
      // Its own partial file leaves a resumable transfer of the same blob intact.
      const blob = { digest, size: bytes.length, offset: 0, by: "bulk" };
      if (await blobs.putLarge(blob, Readable.from([bytes]))) onStored(item);
      freeBuffer(bytes);
    });
  }
}
