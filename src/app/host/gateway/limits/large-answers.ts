import { Readable } from "node:stream";
import type { FastifyInstance, FastifyReply, FastifyRequest } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { BusyError, FairLimiter } from "../../../shared/async/index.ts";
import { refuse } from "../refuse.ts";
import { runFairly } from "./fair-share.ts";
import { type Flow, outflow } from "./outflow.ts";

/**
 * Takes a place in the {@link outflow} until the answer is sent or the client has left. Returns `undefined` if none is
 * free. `heldBytes` says how much of the answer is in memory from the start.
 */
export function enterFlow(
  request: FastifyRequest,
  { raw }: FastifyReply,
  heldBytes = 0,
): Flow | undefined {
  // The answer may wait behind another one of its connection. To destroy it alone would free nothing.
  const flow = outflow.enter(request.ip, () => request.raw.socket.destroy(), heldBytes);
  if (raw.destroyed) flow?.leave();
  else raw.once("close", () => flow?.leave());
  return flow;
}

/** Removes the headers that describe the content, because the answer is an error instead. */
function dropContentHeaders(reply: FastifyReply): FastifyReply {
  for (const name of ["content-length", "content-range", "etag", "repr-digest", "last-modified"])
    reply.removeHeader(name);
  return reply.header("retry-after", "2");
}

/** Answers 503 because all places for large answers are taken and none of these answers has stalled. */
export function refuseFlow(reply: FastifyReply): FastifyReply {
  const busy = "too many large answers are being sent; try again, or another mirror";
  return refuse(dropContentHeaders(reply), 503, "BUSY", busy);
}

async function* flowing(
  pieces: Iterable<Buffer> | AsyncIterable<Buffer>,
  flow: Flow,
): AsyncGenerator<Buffer> {
  for await (const piece of pieces) {
    yield piece;
    flow.moved();
  }
}

/** Pieces of bulk responses that are made at once. Any number may wait: a response that has begun must not fail. */
const bulkPieces = new FairLimiter(8, Number.POSITIVE_INFINITY);

/** Makes each piece in a turn of the client. */
async function* inTurns(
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

/** Sends pieces at the pace of the client. */
export function sendMany(
  request: FastifyRequest,
  reply: FastifyReply,
  pieces: Generator<Buffer> | AsyncGenerator<Buffer>,
): FastifyReply {
  const flow = enterFlow(request, reply);
  if (flow === undefined) return refuseFlow(reply);
  return reply.send(Readable.from(flowing(inTurns(request, pieces), flow)));
}

function* chunksOf(bytes: Buffer): Generator<Buffer> {
  const chunk = limits.blobChunkBytes;
  for (let at = 0; at < bytes.length; at += chunk) yield bytes.subarray(at, at + chunk);
}

/**
 * Bounds the memory of long answers that are made as a whole, such as listings, whatever route makes them. Each takes
 * places among the large answers, and is sent at the pace of the client.
 */
export function boundLongAnswers(server: FastifyInstance): void {
  server.addHook("onSend", async (request, reply, payload) => {
    const isWhole = typeof payload === "string" || Buffer.isBuffer(payload);
    if (!isWhole || payload.length <= limits.packedBlobBytesMax || request.method === "HEAD")
      return payload;
    const bytes = typeof payload === "string" ? Buffer.from(payload) : payload;
    const flow = enterFlow(request, reply, bytes.length);
    if (flow === undefined) {
      dropContentHeaders(reply);
      throw new BusyError();
    }
    reply.header("content-length", bytes.length);
    return Readable.from(flowing(chunksOf(bytes), flow));
  });
}
