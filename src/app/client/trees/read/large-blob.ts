import type { Hash } from "node:crypto";
import type { Digest } from "../../../../core/base/index.ts";
import { ask, type Pace, ServerError, steadily } from "../../../shared/http/index.ts";

/** Destination of a large blob. `hash` returns the hash state over the bytes already written. */
export interface BlobSink {
  offset(): Promise<number>;
  hash(): Promise<Hash>;
  write(piece: Uint8Array): Promise<void>;
  reset(): Promise<void>;
}

/** Fetches the rest of a blob. Returns how the server broke the protocol, and throws if it merely failed. */
export async function fill(
  server: string,
  blob: { readonly digest: Digest; readonly size: number },
  { sink, hash, pace }: { readonly sink: BlobSink; readonly hash: Hash; readonly pace: Pace },
): Promise<string | undefined> {
  let at = await sink.offset();
  if (at >= blob.size) return undefined;
  const headers: Record<string, string> = at > 0 ? { range: `bytes=${at}-` } : {};
  const url = `${server}/.smalti/blob/sha256/${blob.digest}`;
  const { body, statusCode } = await ask(url, { headers });
  if (at > 0 && statusCode !== 206) {
    body.destroy();
    return "ignored the Range header";
  }
  for await (const piece of steadily(body, pace)) {
    at += piece.length;
    if (at > blob.size) return "sent more bytes than the file has";
    hash.update(piece);
    await sink.write(piece);
  }
  if (at < blob.size)
    throw new ServerError(server, 200, "CUT_SHORT", `only ${at} of ${blob.size} bytes came`);
  return undefined;
}
