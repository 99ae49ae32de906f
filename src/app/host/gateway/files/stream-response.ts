import type { OutgoingHttpHeaders } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { CodedError, limits } from "../../../../core/base/index.ts";
import { enterFlow, refuseFlow } from "../limits/large-answers.ts";
import type { Flow } from "../limits/outflow.ts";

export type Piece = IteratorResult<Uint8Array>;

/**
 * Sends lent pieces and reads the next one while the kernel takes the current one. Throws if the first piece cannot be
 * read. A later error cuts the connection, so that the client does not take a part for the whole.
 */
export async function sendLent(
  reply: FastifyReply,
  { next, leave }: { readonly next: () => Promise<Piece>; readonly leave: () => Promise<unknown> },
  flow: Pick<Flow, "isAhead" | "moved">,
): Promise<FastifyReply> {
  const first = await next();
  reply.hijack();
  const { raw } = reply;
  const taken = (piece: Uint8Array): Promise<void> =>
    new Promise((resolve, reject) => {
      const gone = (): void => reject(new CodedError("GONE", "the client closed the connection"));
      raw.once("close", gone);
      raw.write(piece, (error) => {
        raw.off("close", gone);
        if (error) reject(error);
        else resolve();
      });
    });
  try {
    raw.writeHead(reply.statusCode, reply.getHeaders() as OutgoingHttpHeaders);
    for (let piece = first; piece.done !== true; flow.moved()) {
      const sent = taken(piece.value);
      if (flow.isAhead) [, piece] = await Promise.all([sent, next()]);
      else piece = await sent.then(next);
    }
    raw.end();
  } catch {
    raw.destroy();
  } finally {
    await leave();
  }
  return reply;
}

/** Size of a buffer while few large answers are being sent: a whole part of a blob takes one read. */
const roomBytes = 8 * limits.blobChunkBytes;
const spareMax = 4;
/**
 * Buffers of answers that were sent. New ones for each would make V8 collect its whole heap again and again. They are
 * held weakly, so an idle host gives them back. Bound: `spareMax` (4) buffers of 2 MiB, until the next full garbage
 * collection.
 */
const spare: WeakRef<Buffer>[] = [];

/** Sends pieces that are read into one buffer, each when the kernel has the one before. Throws like {@link sendLent}. */
export async function sendThroughBuffer(
  request: FastifyRequest,
  reply: FastifyReply,
  piecesIn: (room: Buffer) => AsyncGenerator<Uint8Array>,
): Promise<FastifyReply> {
  const flow = enterFlow(request, reply);
  if (flow === undefined) return refuseFlow(reply);
  const bytes = flow.stretchBytes || roomBytes;
  const room =
    (bytes === roomBytes ? spare.pop()?.deref() : undefined) ?? Buffer.allocUnsafe(bytes);
  try {
    const pieces = piecesIn(room);
    const source = { next: () => pieces.next(), leave: () => pieces.return(undefined) };
    return await sendLent(reply, source, { isAhead: false, moved: flow.moved });
  } finally {
    flow.leave();
    if (bytes === roomBytes && spare.length < spareMax) spare.push(new WeakRef(room));
  }
}
