import { Readable } from "node:stream";
import type { Digest } from "../../../core/base/index.ts";
import {
  BlobError,
  type BlobStore,
  type PartialBlob,
  type Splice,
} from "../../../io/ports/index.ts";
import {
  type BlobSums,
  blobRoute,
  call,
  callStreaming,
  encodeCopies,
  restRoute,
  sumsEndpoint,
} from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import {
  claimedOverlap,
  fetchCuts,
  findCopies,
  findOverlap,
  mayShareMore,
  type ReadLocal,
  totalLength,
} from "../../shared/delta/index.ts";
import {
  discardBody,
  enforceMinimumRate,
  isTooSlow,
  type MinimumRate,
  minBytesPerMs,
  type SsrfGuard,
} from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import { isAbsentAtSource, type SourceTimeouts } from "./fetch-options.ts";
import { putSpliced } from "./splice-blob.ts";

interface DeltaDownloadOptions {
  readonly blobs: BlobStore;
  readonly log: Log;
  readonly onBytes: (source: string, bytes: number) => void;
  readonly signal: AbortSignal;
  readonly ssrfGuard?: SsrfGuard | undefined;
}

type RequestOptions = SourceTimeouts & Pick<DeltaDownloadOptions, "ssrfGuard">;

/** Fetches blobs as deltas against stored blobs. */
export class DeltaDownload {
  readonly #options: DeltaDownloadOptions;

  constructor(options: DeltaDownloadOptions) {
    this.#options = options;
  }

  /**
   * Fetches only the delta against a stored blob. Returns false if they share nothing, or if the source's checksums
   * were wrong. Rejects if the source lacks the blob: a request for the whole blob could succeed a moment later, and
   * transfer all of it.
   *
   * A delta of more than `changedMax` bytes is fetched only if its copies halve what a comparison from both ends leaves.
   * It must arrive as soon as `changedMax` bytes at the minimum rate, so a slow source causes no longer delay.
   */
  async fetch(
    source: string,
    blob: Omit<PartialBlob, "offset">,
    {
      base,
      changedMax = blob.size - 1,
      onWrong,
      ...timeouts
    }: {
      readonly base: Digest;
      readonly changedMax?: number;
      /** Called if the delta has arrived, and does not yield the blob. */
      readonly onWrong?: () => void;
    } & SourceTimeouts,
  ): Promise<boolean> {
    const { blobs, log, signal, ssrfGuard } = this.#options;
    const { digest, size } = blob;
    const options = { signal, ...timeouts, ssrfGuard };
    const sums = await fetchSums(source, digest, options);
    const baseSize = blobs.size(base);
    if (sums?.size !== size || baseSize === undefined) return false;
    const compared = { server: source, digest, sums, base, baseSize };
    const found = await findSplice(blobs, compared, options).catch((error: unknown) => {
      // The base was collected meanwhile, or is damaged.
      if (!(error instanceof BlobError)) throw error;
    });
    if (found === undefined) return false;
    const { splice, overlapBytes } = found;
    const changed = size - splice.prefix - splice.suffix - totalLength(splice.copies ?? []);
    if (changed === size || changed > Math.max(changedMax, (size - overlapBytes) / 2)) return false;
    const { minimumRate } = timeouts;
    const rate =
      changed > changedMax
        ? { ...minimumRate, bytesPerMs: (minBytesPerMs * changed) / changedMax }
        : minimumRate;
    return this.#apply(source, { ...blob, splice, changed }, { rate, options }).catch(
      (error: unknown) => {
        if (changed > changedMax && isTooSlow(error)) return false;
        if (!(error instanceof BlobError)) throw error;
        log.debug({ source, digest }, "content: the delta does not apply to the stored blob");
        onWrong?.();
        return false;
      },
    );
  }

  /** Fetches the `changed` bytes that a splice does not copy, and stores the blob. */
  async #apply(
    source: string,
    {
      changed,
      ...blob
    }: Omit<PartialBlob, "offset"> & { readonly splice: Splice; readonly changed: number },
    { rate, options }: { readonly rate: MinimumRate; readonly options: RequestOptions },
  ): Promise<boolean> {
    const { blobs, onBytes } = this.#options;
    const { digest, size, splice } = blob;
    const middle =
      changed > 0 ? await requestRest(source, digest, size, splice, options) : Readable.from([]);
    try {
      const isStored = await putSpliced(
        blobs,
        { ...blob, offset: 0 },
        enforceMinimumRate(middle, rate),
      );
      if (isStored) onBytes(source, changed);
      return isStored;
    } finally {
      middle.destroy();
    }
  }
}

/** Returns `undefined` if the source has the blob, but no checksums. */
async function fetchSums(
  source: string,
  digest: Digest,
  options: RequestOptions,
): Promise<BlobSums | undefined> {
  const request = (): Promise<BlobSums | undefined> =>
    call(source, sumsEndpoint, { digest }, options);
  const ignoreAbsent = (error: unknown): undefined => {
    if (!isAbsentAtSource(error)) throw error;
  };
  return request().catch(async (error: unknown) => {
    ignoreAbsent(error);
    discardBody(
      (await callStreaming(source, blobRoute, { digest }, { ...options, method: "HEAD" })).body,
    );
    return request().catch(ignoreAbsent);
  });
}

/** Compares a source's blob with a stored base: from both ends, and by content-defined chunks if much is left. */
async function findSplice(
  blobs: BlobStore,
  {
    server,
    digest,
    sums,
    base,
    baseSize,
  }: {
    readonly server: string;
    readonly digest: Digest;
    readonly sums: BlobSums;
    readonly base: Digest;
    readonly baseSize: number;
  },
  options: RequestOptions,
): Promise<{ readonly splice: Splice; readonly overlapBytes: number }> {
  const { size } = sums;
  const overlap =
    claimedOverlap(sums, { digest: base, size: baseSize }) ??
    (await findOverlap(sums, { size: baseSize, read: reusingReader(blobs, base) }));
  const content = () => blobs.lend(base, { start: 0, end: baseSize });
  const cuts = mayShareMore(overlap, [size, baseSize])
    ? await fetchCuts({ server, digest, size }, content, options)
    : undefined;
  const copies = cuts === undefined ? [] : await runInSlices(findCopies(cuts.remote, cuts.local));
  const overlapBytes = overlap.prefix + overlap.suffix;
  const shared = totalLength(copies) > overlapBytes ? { prefix: 0, suffix: 0, copies } : overlap;
  return { splice: { digest: base, ...shared }, overlapBytes };
}

/** Requests the bytes of a blob that a splice does not copy. The caller must destroy the body. */
async function requestRest(
  source: string,
  digest: Digest,
  size: number,
  splice: Splice,
  options: RequestOptions,
): Promise<Readable> {
  const { prefix, suffix, copies } = splice;
  if (copies !== undefined)
    return (
      await callStreaming(source, restRoute, { digest, copies: encodeCopies(copies) }, options)
    ).body;
  const headers = { range: `bytes=${prefix}-${size - suffix - 1}` };
  return (await callStreaming(source, blobRoute, { digest }, { ...options, headers })).body;
}

/** Returns a reader for ranges of a blob. Each read overwrites the buffer of the previous one. */
function reusingReader(blobs: BlobStore, digest: Digest): ReadLocal {
  let buffer = Buffer.alloc(0);
  return async (start, end) => {
    if (buffer.length < end - start) buffer = Buffer.allocUnsafe(end - start);
    let length = 0;
    for await (const piece of blobs.lend(digest, { start, end, isAhead: false })) {
      buffer.set(piece, length);
      length += piece.length;
    }
    return buffer.subarray(0, length);
  };
}
