import type { Hash } from "node:crypto";
import type { Digest } from "../../../../core/base/index.ts";
import { ServerError } from "../../../shared/http/index.ts";
import type { TransferLimits } from "../../../shared/transfer/index.ts";
import { hostSource, type Source } from "./source.ts";

/** Destination of a large blob. */
export interface BlobSink {
  /** If true, a piece may be freed once `write` has resolved. */
  readonly isBorrowing?: boolean;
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
    limits,
    source = hostSource(server),
  }: {
    readonly sink: BlobSink;
    readonly hash: Hash;
    readonly limits: TransferLimits;
    readonly source?: Source;
  },
): Promise<string | undefined> {
  let offset = await sink.offset();
  if (offset >= blob.size) return undefined;
  const response = await source.range(
    blob,
    { start: offset, end: blob.size, isBorrowed: sink.isBorrowing === true },
    limits,
  );
  try {
    if (response.start !== offset) return "ignored the Range header";
    for await (const piece of response.pieces) {
      offset += piece.length;
      if (offset > blob.size) return "sent more bytes than the file has";
      hash.update(piece);
      await sink.write(piece);
    }
  } finally {
    response.close();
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
