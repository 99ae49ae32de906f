import type { FastifyInstance, FastifyRequest } from "fastify";
import { type Digest, isDigest, limits } from "../../../../core/base/index.ts";
import { chunkwiseReader } from "../../../../io/ports/index.ts";
import {
  cutListBytesMax,
  cutsEndpoint,
  decodeCopies,
  rangesBetween,
  restRoute,
} from "../../../shared/api/index.ts";
import { sendPieces } from "../limits/large-responses.ts";
import { refuseCode } from "../responses.ts";
import { CutLists } from "./cut-lists.ts";
import type { GatewayHost } from "./host-api.ts";

/** Size limit of a blob that is cut, bytes. The list of a larger one could exceed its limit. */
const cutBlobBytesMax = (cutListBytesMax / 8) * 2 ** 20;

interface LargeBlob {
  readonly digest: Digest;
  readonly size: number;
}

/** Serves the content-defined chunks of large blobs, and the bytes that a delta lacks. */
export function deltaRoutes(server: FastifyInstance, currentHost: () => GatewayHost): void {
  const lists = new CutLists();
  async function* refetchOnError(
    blob: LargeBlob,
    pieces: AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    try {
      yield* pieces;
    } catch (error) {
      currentHost().refetchBlob(blob);
      throw error;
    }
  }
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
    const read = () =>
      refetchOnError(blob, currentHost().blobs.lend(blob.digest, { start: 0, end: blob.size }));
    const body = await lists.get({ ...blob, read }, request);
    return reply.type("application/octet-stream").send(body);
  });
  // For a HEAD request, Fastify would read the whole response at full speed, and discard it.
  server.get(restRoute.route, { exposeHeadRoute: false }, async (request, reply) => {
    const blob = blobOf(request);
    if (blob === undefined) return refuseCode(reply, "NOT_FOUND", notFound);
    const copies = decodeCopies((request.query as { copies?: unknown }).copies);
    if (copies === undefined)
      return refuseCode(reply, "BAD_REQUEST", "copies must be ascending ranges of the blob");
    const read = chunkwiseReader(blob.size, (start, end) =>
      refetchOnError(blob, currentHost().blobs.stream(blob.digest, start, end)),
    );
    const ranges = rangesBetween(copies, blob.size);
    async function* rest(): AsyncGenerator<Buffer> {
      // A short piece must not keep its whole chunk in memory while the response stalls.
      for (const { start, end } of ranges)
        for await (const piece of read(start, end)) yield Buffer.from(piece);
    }
    return sendPieces(request, reply.type("application/octet-stream"), rest());
  });
}
