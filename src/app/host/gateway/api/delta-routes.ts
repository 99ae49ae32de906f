import { buffer } from "node:stream/consumers";
import type { FastifyInstance, FastifyRequest } from "fastify";
import { BoundedMap, type Digest, isDigest, limits } from "../../../../core/base/index.ts";
import type { BlobStore } from "../../../../io/ports/index.ts";
import {
  cutListBytesMax,
  cutsEndpoint,
  decodeCopies,
  rangesBetween,
  restRoute,
} from "../../../shared/api/index.ts";
import { FairLimiter } from "../../../shared/async/index.ts";
import { cutBitsFor, cutContent } from "../../../shared/chunk-sums/index.ts";
import { clientOf } from "../limits/fair-share.ts";
import { sendPieces } from "../limits/large-responses.ts";
import { refuseCode } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** The number of cached lists. A list typically takes at most 256 KiB. */
const cachedMax = 32;
/** Size limit of a blob that is cut, bytes. The list of a larger one could exceed its limit. */
const cutBlobBytesMax = (cutListBytesMax / 8) * 2 ** 20;

interface LargeBlob {
  readonly digest: Digest;
  readonly size: number;
}

/** Serves the content-defined chunks of large blobs, and the bytes that a delta lacks. */
export function deltaRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const lists = new BoundedMap<Digest, Promise<Buffer>>(cachedMax, "oldest");
  // Both routes read far more than they send, so clients take turns.
  const [cutting, reading] = [new FairLimiter(1), new FairLimiter(2)];
  const blobOf = (request: FastifyRequest): LargeBlob | undefined => {
    const { digest } = request.params as { digest: string };
    if (!isDigest(digest)) return undefined;
    const size = currentHost().blobs.size(digest) ?? 0;
    return size > limits.packedBlobBytesMax && size <= cutBlobBytesMax
      ? { digest, size }
      : undefined;
  };
  const notFound = "this host has no large blob with that digest";
  server.get(cutsEndpoint.route, async (request, reply) => {
    const blob = blobOf(request);
    if (blob === undefined) return refuseCode(reply, "NOT_FOUND", notFound);
    let list = lists.get(blob.digest);
    if (list === undefined) {
      list = cutting.run(clientOf(request), () => listCuts(currentHost().blobs, blob));
      lists.set(blob.digest, list);
      list.catch(() => lists.delete(blob.digest));
    }
    const body = await list;
    return reply.type("application/octet-stream").send(body);
  });
  server.get(restRoute.route, async (request, reply) => {
    const blob = blobOf(request);
    if (blob === undefined) return refuseCode(reply, "NOT_FOUND", notFound);
    const copies = decodeCopies((request.query as { copies?: unknown }).copies);
    if (copies === undefined)
      return refuseCode(reply, "BAD_REQUEST", "copies must be ascending ranges of the blob");
    const [{ blobs }, client] = [currentHost(), clientOf(request)];
    const read = (start: number, end: number): Promise<Buffer> =>
      reading.run(client, () => buffer(blobs.stream(blob.digest, start, end)));
    reply.type("application/octet-stream");
    return sendPieces(request, reply, readRanges(rangesBetween(copies, blob.size), read));
  });
}

async function listCuts(
  blobs: Pick<BlobStore, "lend">,
  { digest, size }: LargeBlob,
): Promise<Buffer> {
  const cuts = await cutContent(blobs.lend(digest, { start: 0, end: size }), cutBitsFor(size));
  const list = Buffer.alloc(8 * cuts.length);
  for (const [i, { length, sum }] of cuts.entries()) {
    list.writeUInt32BE(length, 8 * i);
    list.writeUInt32BE(sum, 8 * i + 4);
  }
  return list;
}

/** Reads a chunk at a time, so a stalled response holds little memory. */
async function* readRanges(
  ranges: readonly { readonly start: number; readonly end: number }[],
  read: (start: number, end: number) => Promise<Buffer>,
): AsyncGenerator<Buffer> {
  for (const { start, end } of ranges)
    for (let at = start; at < end; at += limits.blobChunkBytes)
      yield await read(at, Math.min(end, at + limits.blobChunkBytes));
}
