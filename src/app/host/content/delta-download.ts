import { Readable } from "node:stream";
import type { Digest } from "../../../core/base/index.ts";
import { BlobError, type BlobStore, type Splice } from "../../../io/ports/index.ts";
import {
  claimedOverlap,
  fetchCuts,
  findCopies,
  findOverlap,
  mayShareMore,
  type ReadLocal,
  totalLength,
} from "../../client/trees/index.ts";
import {
  type BlobSums,
  blobRoute,
  call,
  callStreaming,
  encodeCopies,
  restRoute,
  sumsEndpoint,
} from "../../shared/api/index.ts";
import { enforceMinimumRate, type SsrfGuard } from "../../shared/http/index.ts";
import type { Log } from "../telemetry/index.ts";
import { minimumRateFor, type SourceTimeouts } from "./fetch-options.ts";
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
   * were wrong. Rejects if the source has no checksums: it does not have the blob yet, and a request for the whole blob
   * could succeed a moment later and transfer all of it.
   */
  async fetch(
    source: string,
    { digest, size }: { readonly digest: Digest; readonly size: number },
    {
      base,
      changedMax = size - 1,
      ...timeouts
    }: { readonly base: Digest; readonly changedMax?: number } & SourceTimeouts,
  ): Promise<boolean> {
    const { blobs, log, onBytes, signal, ssrfGuard } = this.#options;
    const options = { signal, ...timeouts, ssrfGuard };
    const sums = await call(source, sumsEndpoint, { digest }, options);
    const baseSize = blobs.size(base);
    if (sums?.size !== size || baseSize === undefined) return false;
    const splice = await findSplice(
      blobs,
      { server: source, digest, sums, base, baseSize },
      options,
    );
    const shared = splice.prefix + splice.suffix + totalLength(splice.copies ?? []);
    if (shared === 0 || size - shared > changedMax) return false;
    const middle =
      shared < size
        ? await requestRest(source, { digest, size, splice }, options)
        : Readable.from([]);
    try {
      await putSpliced(
        blobs,
        { digest, size, offset: 0, splice },
        enforceMinimumRate(middle, minimumRateFor(timeouts, "large")),
      );
      onBytes(source, size - shared);
      return true;
    } catch (error) {
      if (!(error instanceof BlobError)) throw error;
      log.debug({ source, digest }, "content: the delta does not apply to the stored blob");
      return false;
    } finally {
      middle.destroy();
    }
  }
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
): Promise<Splice> {
  const { size } = sums;
  const overlap =
    claimedOverlap(sums, { digest: base, size: baseSize }) ??
    (await findOverlap(sums, { size: baseSize, read: reusingReader(blobs, base) }));
  const content = () => blobs.lend(base, { start: 0, end: baseSize });
  const cuts = mayShareMore(overlap, [size, baseSize])
    ? await fetchCuts({ server, digest, size }, content, options)
    : undefined;
  const copies = cuts === undefined ? [] : findCopies(cuts.remote, cuts.local);
  return totalLength(copies) > overlap.prefix + overlap.suffix
    ? { digest: base, prefix: 0, suffix: 0, copies }
    : { digest: base, ...overlap };
}

/** Requests the bytes of a blob that a splice does not copy. The caller must destroy the body. */
async function requestRest(
  source: string,
  {
    digest,
    size,
    splice,
  }: { readonly digest: Digest; readonly size: number; readonly splice: Splice },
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
