import type { Digest } from "../../../core/base/index.ts";
import { blobRoute, callStreaming, getBulk } from "../api/index.ts";
import {
  type BulkItem,
  borrowPieces,
  enforceMinimumRate,
  type MinimumRate,
  type RequestOptions,
} from "../http/index.ts";
import type { Meter } from "./meter.ts";

/** The longest delay of a timer, milliseconds. */
const neverMs = 2 ** 31 - 1;

/** A probe ends after this many bytes. */
const sampleBytesMax = 64 * 1024 * 1024;

/** How long to wait for a source. */
export interface TransferLimits extends Pick<RequestOptions, "progress" | "signal" | "ssrfGuard"> {
  /** Idle timeout, milliseconds. */
  readonly timeoutMs: number;
  readonly minimumRate: MinimumRate;
  /** Milliseconds after which a bulk response is cut off. */
  readonly deadlineMs?: number;
  /** Receives the measurements of the transfer. */
  readonly meter?: Meter | undefined;
  /** Called with the length of each piece. */
  readonly onBytes?: (bytes: number) => void;
}

/** Bytes of a blob from `start` to before `end`. */
export interface BlobRange {
  readonly start: number;
  readonly end: number;
  /** If true, each piece is valid only until the next one is requested, which saves a copy. */
  readonly isBorrowed?: boolean;
}

/** The response to a request for a range. The caller must call `close`. */
export interface RangeResponse {
  /** The offset of the first byte. It is 0 if the source ignored the range and sends the whole blob. */
  readonly start: number;
  /** Throws TOO_SLOW once the source lags. The caller must verify the bytes and their number. */
  readonly pieces: AsyncIterable<Uint8Array>;
  /** Ends the transfer. The connection stays open if the response was complete. */
  close(): void;
}

/** Requests a range of a blob from one source. Throws `ServerError` if the source responds with an error. */
export async function downloadRange(
  source: string,
  { digest, size }: { readonly digest: Digest; readonly size: number },
  { start, end, isBorrowed = false }: BlobRange,
  { meter, minimumRate, onBytes, ...limits }: TransferLimits,
): Promise<RangeResponse> {
  const isRange = (start > 0 && start < size) || end < size;
  const headers: Record<string, string> = isRange ? { range: `bytes=${start}-${end - 1}` } : {};
  const request = meter?.begin();
  const responding = callStreaming(source, blobRoute, { digest }, { ...limits, headers });
  const { body, statusCode } = await responding.catch((error: unknown) => {
    request?.end();
    throw error;
  });
  request?.onProgress(0);
  const arriving = isBorrowed ? borrowPieces(body) : body;
  const pieces = enforceMinimumRate(arriving, minimumRate, (bytes) => {
    request?.onProgress(bytes);
    onBytes?.(bytes);
  });
  const close = (): void => {
    request?.end();
    body.destroy();
  };
  return { start: isRange && statusCode === 206 ? start : 0, pieces, close };
}

/** Receives the beginning of a response, so that its source can be measured, and discards it. */
export async function discardSample({ pieces, close }: RangeResponse): Promise<void> {
  let bytes = 0;
  try {
    for await (const { length } of pieces) {
      bytes += length;
      if (bytes >= sampleBytesMax) return;
    }
  } finally {
    close();
  }
}

/**
 * Requests many blobs or directory nodes from one source, and yields those that it has, up to 32 MiB. With
 * `itemBytesMax`, that includes blobs of up to this size; hosts before 0.3.0 send only those of up to 128 KiB. The
 * caller must verify the bytes.
 */
export async function* downloadMany(
  source: string,
  {
    kind = "blobs",
    digests,
    ...sizes
  }: {
    readonly kind?: "blobs" | "nodes";
    readonly digests: ReadonlySet<Digest>;
    readonly itemBytesMax?: number;
  },
  { meter, deadlineMs = neverMs, onBytes, ...limits }: TransferLimits,
): AsyncGenerator<BulkItem> {
  const request = meter?.begin();
  const onProgress = (bytes: number): void => {
    request?.onProgress(bytes);
    onBytes?.(bytes);
  };
  const options = { ...limits, ...sizes, deadlineMs, onProgress };
  try {
    yield* getBulk(source, kind, digests, options);
  } finally {
    request?.end();
  }
}
