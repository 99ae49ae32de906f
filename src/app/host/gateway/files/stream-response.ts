import type { OutgoingHttpHeaders } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { CodedError, limits } from "../../../../core/base/index.ts";
import { pacedWriter } from "../limits/content-rate.ts";
import { enterFlow, refuseFlow } from "../limits/large-responses.ts";
import type { Flow } from "../limits/outflow.ts";

export type Piece = IteratorResult<Uint8Array>;

/**
 * Streams borrowed buffers, and reads the next one while the kernel takes the current one. Throws if the first piece
 * cannot be read. A later error closes the connection, so that the client does not mistake a part for the whole.
 */
export async function streamResponse(
  reply: FastifyReply,
  { next, close }: { readonly next: () => Promise<Piece>; readonly close: () => Promise<unknown> },
  flow: Pick<Flow, "isAhead" | "onProgress">,
): Promise<FastifyReply> {
  const first = await next();
  reply.hijack();
  const { raw } = reply;
  const writeNow = (piece: Uint8Array): Promise<void> =>
    new Promise((resolve, reject) => {
      const onClose = (): void =>
        reject(new CodedError("GONE", "the client closed the connection"));
      raw.once("close", onClose);
      raw.write(piece, (error) => {
        raw.off("close", onClose);
        if (error) reject(error);
        else resolve();
      });
    });
  const write = pacedWriter(reply, writeNow);
  try {
    raw.writeHead(reply.statusCode, reply.getHeaders() as OutgoingHttpHeaders);
    for (let piece = first; piece.done !== true; flow.onProgress()) {
      const sent = write(piece.value);
      if (flow.isAhead) [, piece] = await Promise.all([sent, next()]);
      else piece = await sent.then(next);
    }
    raw.end();
  } catch {
    raw.destroy();
  } finally {
    await close();
  }
  return reply;
}

/** Size of a buffer while few large responses are in progress: a whole part of a blob takes one read. */
const bufferBytes = 8 * limits.blobChunkBytes;
const spareMax = 4;
/**
 * Buffers of finished responses, for reuse: allocating one per response would cause frequent full garbage collections.
 * The references are weak, so an idle host frees them. Bound: `spareMax` (4) buffers of 2 MiB, until the next full
 * garbage collection.
 */
const spare: WeakRef<Buffer>[] = [];

/**
 * Sends pieces that are read into one buffer, each once the kernel has the previous one. Throws like {@link
 * streamResponse}.
 */
export async function sendThroughBuffer(
  request: FastifyRequest,
  reply: FastifyReply,
  readInto: (buffer: Buffer) => AsyncGenerator<Uint8Array>,
): Promise<FastifyReply> {
  const flow = enterFlow(request, reply);
  if (flow === undefined) return refuseFlow(reply);
  const bytes = flow.stretchBytes || bufferBytes;
  const buffer =
    (bytes === bufferBytes ? spare.pop()?.deref() : undefined) ?? Buffer.allocUnsafe(bytes);
  try {
    const pieces = readInto(buffer);
    const source = { next: () => pieces.next(), close: () => pieces.return(undefined) };
    return await streamResponse(reply, source, { isAhead: false, onProgress: flow.onProgress });
  } finally {
    flow.release();
    if (bytes === bufferBytes && spare.length < spareMax) spare.push(new WeakRef(buffer));
  }
}
