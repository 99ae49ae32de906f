import type { FastifyInstance } from "fastify";
import { type Digest, isDigest, limits, toBase64 } from "../../../../core/base/index.ts";
import {
  blobRoute,
  bulkBlobsRoute,
  bulkNodesRoute,
  chunksEndpoint,
  sumsEndpoint,
} from "../../../shared/api/index.ts";
import { bulkHeader, isNatural } from "../../../shared/http/index.ts";
import { sendBlob } from "../files/send-blob.ts";
import { clientOf } from "../limits/fair-share.ts";
import { sendPieces } from "../limits/large-responses.ts";
import { refuseCode, takeJson } from "../responses.ts";
import { changeTimesRoute } from "./change-times-route.ts";
import { ChunkLists } from "./chunk-lists.ts";
import { deltaRoutes } from "./delta-routes.ts";
import type { GatewayHost } from "./host-api.ts";
import { parseHint, relatedNodes } from "./related-nodes.ts";

/** Serves content and directory nodes by digest, individually and in bulk. */
export function blobRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const chunkLists = new ChunkLists();
  deltaRoutes(server, currentHost);
  changeTimesRoute(server, currentHost);
  server.route({
    method: ["GET", "HEAD"],
    url: blobRoute.route,
    handler: async (request, reply) => {
      const { digest } = request.params as { digest: string };
      const size = isDigest(digest) ? currentHost().blobs.size(digest) : undefined;
      if (!isDigest(digest) || size === undefined)
        return refuseCode(reply, "NOT_FOUND", "this host does not have that blob");
      reply.header("etag", `"${digest}"`).header("accept-ranges", "bytes");
      reply
        .header("cache-control", "public, max-age=31536000, immutable")
        .type("application/octet-stream");
      return sendBlob({ host: currentHost(), request, reply }, { digest, size });
    },
  });
  server.get(sumsEndpoint.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    const size = isDigest(digest) ? currentHost().blobs.size(digest) : undefined;
    const checksums = isDigest(digest) ? await currentHost().blobs.sums(digest) : undefined;
    if (checksums === undefined || size === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no large blob with that digest");
    const { chunkBytes, sums } = checksums;
    const splice = isDigest(digest) ? currentHost().blobs.spliceOf?.(digest) : undefined;
    return reply
      .header("cache-control", "no-store")
      .send({ size, chunkBytes, sums: toBase64(sums), splice });
  });
  server.get(chunksEndpoint.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    // The chunk list of an incomplete blob is only the publisher's claim, so it must not be cached.
    const isStored = isDigest(digest) && currentHost().blobs.has(digest);
    const client = clientOf(request);
    const list = isDigest(digest)
      ? await findChunkList(currentHost(), chunkLists, { digest, client })
      : undefined;
    if (list === undefined)
      return refuseCode(reply, "NOT_FOUND", "this host has no multi-chunk blob with that digest");
    return reply
      .header("cache-control", isStored ? "public, max-age=31536000, immutable" : "no-store")
      .type("application/octet-stream")
      .send(Buffer.from(list));
  });
  server.post(bulkBlobsRoute.route, async (request, reply) => {
    const fields = takeJson(request);
    const digests = parseDigests(fields["digests"]);
    if (digests === undefined)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        `digests must be a list of up to ${limits.bulkDigestsMax} digests`,
      );
    const { itemBytesMax = 0 } = fields;
    if (!isNatural(itemBytesMax))
      return refuseCode(reply, "BAD_REQUEST", "itemBytesMax must be a number of bytes");
    reply.type("application/octet-stream");
    return sendPieces(request, reply, bulkBlobs(currentHost(), digests, itemBytesMax));
  });
  server.post(bulkNodesRoute.route, async (request, reply) => {
    const fields = takeJson(request);
    const digests = parseDigests(fields["digests"]);
    if (digests === undefined)
      return refuseCode(
        reply,
        "BAD_REQUEST",
        `digests must be a list of up to ${limits.bulkDigestsMax} digests`,
      );
    reply.type("application/octet-stream");
    const host = currentHost();
    const hint = parseHint(fields["related"]);
    const related = hint && relatedNodes((digest) => host.archive.nodes(digest), digests, hint);
    return sendPieces(request, reply, bulkNodes(host, [...digests, ...(related ?? [])]));
  });
}

function parseDigests(digests: unknown): readonly Digest[] | undefined {
  if (!Array.isArray(digests) || digests.length > limits.bulkDigestsMax || !digests.every(isDigest))
    return undefined;
  return digests as Digest[];
}

/** Returns the digests of a blob's chunks, whether the blob is stored or still arriving. */
async function findChunkList(
  host: GatewayHost,
  lists: ChunkLists,
  { digest, client }: { readonly digest: Digest; readonly client: string },
): Promise<Uint8Array | undefined> {
  const size = host.blobs.size(digest);
  const cached = host.neighbours.chunksOf(digest);
  if (size === undefined || cached !== undefined) return cached;
  return size > limits.blobChunkBytes ? lists.get(host.blobs, { digest, size }, client) : undefined;
}

/** Yields the stored nodes among `digests`, each once, up to `bulkBytesMax`, as fast as the client reads them. */
function* bulkNodes(host: GatewayHost, digests: readonly Digest[]): Generator<Buffer> {
  let bytes = 0;
  let parts = [] as Uint8Array[];
  let partBytes = 0;
  for (const digest of new Set(digests)) {
    const node = host.archive.nodes(digest);
    if (node === undefined) continue;
    bytes += node.length;
    if (bytes > limits.bulkBytesMax) break;
    parts.push(bulkHeader(digest, node.length), node);
    partBytes += node.length;
    if (partBytes < limits.blobChunkBytes) continue;
    yield Buffer.concat(parts);
    [parts, partBytes] = [[], 0];
  }
  if (parts.length > 0) yield Buffer.concat(parts);
}

/** Yields the stored blobs among `digests`, up to `bulkBytesMax`: the small ones, then those up to `itemBytesMax`. */
async function* bulkBlobs(
  host: GatewayHost,
  digests: readonly Digest[],
  itemBytesMax: number,
): AsyncGenerator<Buffer> {
  const fitting = fitBulkLimit(host, digests);
  yield* smallItems(host, fitting);
  for (const digest of fitting) {
    const size = host.blobs.size(digest) ?? 0;
    if (size > limits.packedBlobBytesMax && size <= itemBytesMax)
      yield* largeItem(host, digest, size);
  }
}

/** Yields one large blob as a bulk item. It reads a chunk at a time, so a stalled response holds little memory. */
async function* largeItem(host: GatewayHost, digest: Digest, size: number): AsyncGenerator<Buffer> {
  const room = Buffer.allocUnsafe(limits.blobChunkBytes);
  let header = [bulkHeader(digest, size)];
  try {
    for await (const piece of host.blobs.lend(digest, { start: 0, end: size, room })) {
      yield Buffer.concat([...header, piece]);
      header = [];
    }
  } catch (error) {
    host.refetchBlob({ digest, size });
    // Once its header is sent, an item cannot be left out any more.
    if (header.length === 0) throw error;
  }
}

/** Yields the stored small blobs among `digests` as bulk items, in pieces that are worth a write. */
async function* smallItems(host: GatewayHost, digests: readonly Digest[]): AsyncGenerator<Buffer> {
  let pending: Uint8Array[] = [];
  let pendingBytes = 0;
  for await (const { digest, bytes } of host.blobs.readMany(digests)) {
    pending.push(bulkHeader(digest, bytes.length), bytes);
    pendingBytes += bytes.length;
    if (pendingBytes < limits.blobChunkBytes) continue;
    yield Buffer.concat(pending);
    pending = [];
    pendingBytes = 0;
  }
  if (pending.length > 0) yield Buffer.concat(pending);
}

/** Returns the digests of the blobs that fit in one response. */
function fitBulkLimit(host: GatewayHost, digests: readonly Digest[]): Digest[] {
  let bytes = 0;
  return [...new Set(digests)].filter((digest) => {
    bytes += host.blobs.size(digest) ?? 0;
    return bytes <= limits.bulkBytesMax;
  });
}
