import type { FastifyReply } from "fastify";
import { parse as parseRanges } from "range-parser";
import { type Digest, limits, messageOf } from "../../../../core/base/index.ts";
import type { SizedBlob } from "../../../../io/ports/index.ts";
import { isPaced } from "../limits/content-rate.ts";
import { refuse } from "../refuse.ts";
import { sentByProxy } from "../traffic/observer.ts";
import { isProxySending, redirectHeaders, redirectStatus } from "./proxy-redirect.ts";
import { sendFromUpstream, sendThroughBuffer } from "./stream-response.ts";
import type { TreeExchange, TreeHost } from "./tree-host.ts";
import { readerFor } from "./tree-host.ts";

/** The bit in the parser's code for a range that lies outside the file. */
const unsatisfiable = 2;

/** Returns the requested byte range, `undefined` for the whole file, or `"unsatisfiable"` for a range past its end. */
export function parseRange(
  {
    range,
    "if-range": condition,
  }: { readonly range?: string | undefined; readonly "if-range"?: unknown },
  {
    size,
    etag,
    lastModified,
  }: { readonly size: number; readonly etag: unknown; readonly lastModified: unknown },
): { start: number; end: number } | "unsatisfiable" | undefined {
  // `If-Range` holds if the file is still the one of which the client has a part.
  const isSameFile = condition === undefined || condition === etag || condition === lastModified;
  if (range === undefined || !isSameFile) return undefined;
  // Clients that always ask for a range from the beginning expect an empty file, not an error.
  if (size === 0 && /^\s*bytes\s*=\s*(0+-|-)/i.test(range)) return undefined;
  // An unknown range unit is ignored, whatever the size (RFC 9110 §14.2).
  if (!/^\s*bytes\s*=/i.test(range)) return undefined;
  const { code, type, ranges } = parseRanges(size, range);
  if (code === unsatisfiable && ranges.length === 0) return "unsatisfiable";
  // Several ranges, or an invalid one: RFC 9110 §14.2 allows a response with the whole file.
  const [only] =
    (code & ~unsatisfiable) === 0 && type === "bytes" && ranges.length === 1 ? ranges : [];
  return only && { start: only.start, end: only.end + 1 };
}

/** Sends a blob or a range of it. The store verifies each piece when it reads it. */
export async function sendBlob(
  exchange: TreeExchange & {
    readonly host: TreeHost;
    /** Called with the bytes if a whole small blob is sent. */
    readonly onBody?: (body: Buffer) => void;
  },
  blob: { readonly digest: Digest; readonly size: number },
  height?: number,
): Promise<FastifyReply> {
  const { host, request, reply } = exchange;
  if (!host.blobs.has(blob.digest)) return refuseMissing(exchange, blob, height);
  const current = {
    size: blob.size,
    etag: reply.getHeader("etag"),
    lastModified: reply.getHeader("last-modified"),
  };
  const range = request.method === "GET" ? parseRange(request.headers, current) : undefined;
  if (range === "unsatisfiable") {
    reply.removeHeader("etag").removeHeader("repr-digest").removeHeader("last-modified");
    reply.header("content-range", `bytes */${blob.size}`);
    return refuse(reply, 416, "RANGE_NOT_SATISFIABLE", `the file has ${blob.size} bytes`);
  }
  const { start, end } = range ?? { start: 0, end: blob.size };
  if (range !== undefined)
    reply.code(206).header("content-range", `bytes ${start}-${end - 1}/${blob.size}`);
  reply.header("content-length", end - start);
  if (request.method === "HEAD") return reply.send();
  try {
    if (blob.size > limits.packedBlobBytesMax)
      return await sendLarge(exchange, blob, { start, end, height });
    const body = await readSmall({ blobs: readerFor(host, blob) }, blob.digest, { start, end });
    if (range === undefined) exchange.onBody?.(body);
    return reply.send(body);
  } catch (error) {
    return refuseUnreadable(exchange, blob, error);
  }
}

/** Reads a range of a small blob. */
export async function readSmall(
  { blobs }: { readonly blobs: Pick<TreeHost["blobs"], "stream"> },
  digest: Digest,
  { start, end }: { readonly start: number; readonly end: number },
): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  for await (const piece of blobs.stream(digest, start, end)) parts.push(piece);
  const [only] = parts;
  // A single piece is sent without a copy.
  return parts.length === 1 && only !== undefined ? asBuffer(only) : Buffer.concat(parts);
}

async function sendLarge(
  { host, request, reply }: TreeExchange & { readonly host: TreeHost },
  blob: SizedBlob,
  {
    start,
    end,
    height,
  }: { readonly start: number; readonly end: number; readonly height: number | undefined },
): Promise<FastifyReply> {
  if (host.fetchNode !== undefined)
    return sendFromUpstream(request, reply, (options) =>
      readerFor(host, blob).lend(blob.digest, { start, end, ...options }),
    );
  const { statusCode: status, raw } = reply;
  const redirect =
    isProxySending(host, request.headers) &&
    !isPaced(reply) &&
    (await redirectHeaders(host, request.headers, {
      blob,
      isCurrent: height === host.servedHeight,
      status,
      headers: Object.entries(reply.getHeaders()).flat().map(String),
    }));
  if (!redirect)
    return sendThroughBuffer(request, reply, (room) =>
      readerFor(host, blob).lend(blob.digest, { start, end, room, mayBlock: true }),
    );
  reply.hijack();
  sentByProxy.set(raw, { status, bytes: end - start });
  raw.writeHead(redirectStatus, redirect).end();
  return reply;
}

/** Responds with 410 if `height` is no longer kept. Otherwise fetches the missing blob again and responds with 503. */
function refuseMissing(
  { host, reply }: TreeExchange & { readonly host: TreeHost },
  blob: { readonly digest: Digest; readonly size: number },
  height: number | undefined,
): FastifyReply {
  reply.removeHeader("etag").removeHeader("repr-digest").removeHeader("last-modified");
  if (height !== undefined && host.keeps?.(height) === false)
    return refuse(
      reply,
      410,
      "NOT_KEPT",
      `this host no longer keeps the content of height ${height}; try another mirror`,
    );
  host.refetchBlob(blob);
  return refuse(
    reply.header("retry-after", "1"),
    503,
    "BLOB_MISSING",
    "this host is fetching the content from a neighbour; try again or use another mirror",
  );
}

function refuseUnreadable(
  { host, reply }: TreeExchange & { readonly host: TreeHost },
  blob: { readonly digest: Digest; readonly size: number },
  error: unknown,
): FastifyReply {
  host.refetchBlob(blob);
  reply
    .removeHeader("content-length")
    .removeHeader("content-range")
    .removeHeader("etag")
    .removeHeader("last-modified")
    .removeHeader("repr-digest");
  const reason = messageOf(error);
  const mapped = host.mapError?.(error);
  if (mapped !== undefined) return refuse(reply, mapped.status, mapped.code, reason);
  return refuse(
    reply,
    503,
    "BLOB_CORRUPT",
    "the stored content is corrupt and is being fetched again; try again or use another mirror",
  );
}

export function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
