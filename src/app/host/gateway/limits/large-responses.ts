import { Readable } from "node:stream";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { BusyError, FairLimiter } from "../../../shared/async/index.ts";
import { refuse } from "../refuse.ts";
import { runFairly } from "./fair-share.ts";
import { type Flow, outflow } from "./outflow.ts";

/**
 * Takes a slot in the {@link outflow} until the response is sent or the client disconnects. Returns `undefined` if none
 * is free. `bufferedBytes` is how much of the response is in memory from the start.
 */
export function enterFlow(
  request: Pick<FastifyRequest, "ip" | "raw">,
  { raw }: Pick<FastifyReply, "raw">,
  bufferedBytes: number | "buffer" = 0,
): Flow | undefined {
  const flow = outflow.enter(request.ip, () => request.raw.socket.destroy(), bufferedBytes);
  // The caller releases this slot together with the buffer, which may outlast the connection.
  if (bufferedBytes === "buffer") return flow;
  if (raw.destroyed) flow?.release();
  else raw.once("close", () => flow?.release());
  return flow;
}

/** Removes the headers that describe the content, because an error is sent instead. */
function dropContentHeaders(reply: FastifyReply): FastifyReply {
  for (const name of ["content-length", "content-range", "etag", "repr-digest", "last-modified"])
    reply.removeHeader(name);
  return reply.header("retry-after", "2");
}

/** Responds with 503, because all slots for large responses are taken and none of those responses has stalled. */
export function refuseFlow(reply: FastifyReply): FastifyReply {
  const message = "this host is serving too many large downloads; try again or use another mirror";
  return refuse(dropContentHeaders(reply), 503, "BUSY", message);
}

async function* trackProgress(
  pieces: Iterable<Buffer> | AsyncIterable<Buffer>,
  flow: Flow,
): AsyncGenerator<Buffer> {
  for await (const piece of pieces) {
    yield piece;
    flow.onProgress();
  }
}

/**
 * Limits how many pieces of bulk responses are built at once. Only abandoned responses can fill a queue.
 */
const bulkPieces = new FairLimiter(8, limits.httpFlowsMax);

/** Builds each piece within the client's fair share of the event loop. */
async function* buildFairly(
  request: FastifyRequest,
  pieces: Generator<Buffer> | AsyncGenerator<Buffer>,
): AsyncGenerator<Buffer> {
  try {
    for (;;) {
      const piece = await runFairly(request, bulkPieces, () => pieces.next());
      if (piece.done === true) return;
      yield piece.value;
    }
  } finally {
    await pieces.return(undefined);
  }
}

/** Streams pieces as fast as the client reads them. */
export function sendPieces(
  request: FastifyRequest,
  reply: FastifyReply,
  pieces: Generator<Buffer> | AsyncGenerator<Buffer>,
): FastifyReply {
  const flow = enterFlow(request, reply);
  if (flow === undefined) return refuseFlow(reply);
  return reply.send(Readable.from(trackProgress(buildFairly(request, pieces), flow)));
}

function* splitIntoChunks(bytes: Buffer): Generator<Buffer> {
  const chunkBytes = limits.blobChunkBytes;
  for (let offset = 0; offset < bytes.length; offset += chunkBytes)
    yield bytes.subarray(offset, offset + chunkBytes);
}

/**
 * Bounds the memory of large responses that any route builds in one piece, such as listings. Each takes slots in the
 * {@link outflow}, and is sent as fast as the client reads it.
 */
export function boundLargeResponses(server: FastifyInstance): void {
  server.addHook("onSend", async (request, reply, payload) => {
    const isBuffered = typeof payload === "string" || Buffer.isBuffer(payload);
    if (!isBuffered || payload.length <= limits.packedBlobBytesMax || request.method === "HEAD")
      return payload;
    const bytes = typeof payload === "string" ? Buffer.from(payload) : payload;
    const flow = enterFlow(request, reply, bytes.length);
    if (flow === undefined) {
      dropContentHeaders(reply);
      throw new BusyError();
    }
    reply.header("content-length", bytes.length);
    return Readable.from(trackProgress(splitIntoChunks(bytes), flow));
  });
}

/** For an endless response: holds slots only while it sends a large piece, and ends before one that gets none. */
export async function* boundPieces(
  request: FastifyRequest,
  pieces: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  const { ip = "", raw } = request;
  for await (const piece of pieces) {
    if (piece.length <= limits.packedBlobBytesMax) {
      yield piece;
      continue;
    }
    const flow = outflow.enter(ip, () => raw.socket.destroy(), piece.length);
    if (flow === undefined) return;
    try {
      // A view would keep the whole piece in memory after its slots are released.
      for await (const chunk of trackProgress(splitIntoChunks(piece), flow))
        yield Buffer.from(chunk);
    } finally {
      flow.release();
    }
  }
}
