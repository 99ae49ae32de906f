import type { Hash } from "node:crypto";
import type { Digest } from "../../../../core/base/index.ts";
import { blobRoute, callStreaming } from "../../../shared/api/index.ts";
import { enforceMinimumRate, type MinimumRate, ServerError } from "../../../shared/http/index.ts";

/** Destination of a large blob. */
export interface BlobSink {
  /** Returns the number of bytes already written. */
  offset(): Promise<number>;
  /** Returns a SHA-256 state over those bytes. */
  hash(): Promise<Hash>;
  /** Appends bytes. */
  write(piece: Uint8Array): Promise<void>;
  /** Discards all bytes. */
  reset(): Promise<void>;
}

/**
 * Fetches the rest of a blob into `sink`. Returns how the server violated the protocol, if it did. Throws if it merely
 * failed.
 */
export async function downloadRemainder(
  server: string,
  blob: { readonly digest: Digest; readonly size: number },
  {
    sink,
    hash,
    pace,
  }: { readonly sink: BlobSink; readonly hash: Hash; readonly pace: MinimumRate },
): Promise<string | undefined> {
  let offset = await sink.offset();
  if (offset >= blob.size) return undefined;
  const headers: Record<string, string> = offset > 0 ? { range: `bytes=${offset}-` } : {};
  const { body, statusCode } = await callStreaming(server, blobRoute, blob, { headers });
  if (offset > 0 && statusCode !== 206) {
    body.destroy();
    return "ignored the Range header";
  }
  for await (const piece of enforceMinimumRate(body, pace)) {
    offset += piece.length;
    if (offset > blob.size) return "sent more bytes than the file has";
    hash.update(piece);
    await sink.write(piece);
  }
  if (offset < blob.size)
    throw new ServerError(
      server,
      200,
      "CUT_SHORT",
      `received only ${offset} of ${blob.size} bytes`,
    );
  return undefined;
}
