import { Readable } from "node:stream";
import type { Digest } from "../../../core/base/index.ts";
import { BlobError, type BlobStore } from "../../../io/ports/index.ts";
import { claimedOverlap, findOverlap, type ReadLocal } from "../../client/trees/index.ts";
import { blobRoute, call, callStreaming, sumsEndpoint } from "../../shared/api/index.ts";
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
    const { prefix, suffix } =
      claimedOverlap(sums, { digest: base, size: baseSize }) ??
      (await findOverlap(sums, { size: baseSize, read: reusingReader(blobs, base) }));
    if (prefix + suffix === 0 || size - prefix - suffix > changedMax) return false;
    const end = size - suffix;
    const headers = { range: `bytes=${prefix}-${end - 1}` };
    const middle =
      end > prefix
        ? (await callStreaming(source, blobRoute, { digest }, { ...options, headers })).body
        : Readable.from([]);
    try {
      const splice = { digest: base, prefix, suffix };
      await putSpliced(
        blobs,
        { digest, size, offset: 0, splice },
        enforceMinimumRate(middle, minimumRateFor(timeouts, "large")),
      );
      onBytes(source, end - prefix);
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
