import type { OutgoingHttpHeaders } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { CodedError, limits } from "../../../../core/base/index.ts";
import { withSpareBuffer } from "../../../../io/files/index.ts";
import { pacedWriter } from "../limits/content-rate.ts";
import { enterFlow, refuseFlow } from "../limits/large-responses.ts";
import type { Flow } from "../limits/outflow.ts";
import { outflow } from "../limits/outflow.ts";

type Piece = IteratorResult<Uint8Array>;

/**
 * Streams borrowed buffers. With `isAhead`, it reads the next while the kernel takes the current one. Throws if the first piece
 * cannot be read. A later error closes the connection, so that the client does not mistake a part for the whole.
 */
async function streamResponse(
  reply: FastifyReply,
  { next, close }: { readonly next: () => Promise<Piece>; readonly close: () => Promise<unknown> },
  flow: Pick<Flow, "onProgress"> & { readonly isAhead: boolean },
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

/**
 * Sends pieces that are read from the disk into one buffer, each once the kernel has the previous one. Throws like {@link
 * streamResponse}.
 */
export async function sendThroughBuffer(
  request: FastifyRequest,
  reply: FastifyReply,
  readInto: (buffer: Buffer) => AsyncGenerator<Uint8Array>,
): Promise<FastifyReply> {
  const flow = enterFlow(request, reply, "buffer");
  if (flow === undefined) return refuseFlow(reply);
  await withSpareBuffer(flow.bufferBytes, async (buffer) => {
    const pieces = readInto(buffer);
    const source = {
      next: () => outflow.queueRead(() => pieces.next()),
      close: () => pieces.return(undefined),
    };
    await streamResponse(reply, source, { ...flow, isAhead: false });
  }).finally(flow.release);
  return reply;
}

/** Sends pieces from another server. They are not queued, since a slow server would block the other responses. */
export async function sendFromUpstream(
  request: FastifyRequest,
  reply: FastifyReply,
  open: (options: { readonly isAhead: boolean }) => AsyncGenerator<Uint8Array>,
): Promise<FastifyReply> {
  const flow = enterFlow(request, reply);
  if (flow === undefined) return refuseFlow(reply);
  const isAhead = flow.bufferBytes >= limits.blobChunkBytes;
  const pieces = open({ isAhead });
  const source = { next: () => pieces.next(), close: () => pieces.return(undefined) };
  return streamResponse(reply, source, { ...flow, isAhead }).finally(flow.release);
}
