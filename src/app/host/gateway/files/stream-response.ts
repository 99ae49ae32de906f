import type { OutgoingHttpHeaders, ServerResponse } from "node:http";
import type { FastifyReply, FastifyRequest } from "fastify";
import { CodedError, limits } from "../../../../core/base/index.ts";
import { withSpareBuffer } from "../../../../io/files/index.ts";
import { pacedWriter } from "../limits/content-rate.ts";
import { enterFlow, refuseFlow } from "../limits/large-responses.ts";
import type { Flow } from "../limits/outflow.ts";
import { outflow } from "../limits/outflow.ts";

type Piece = IteratorResult<Uint8Array>;
type Write = (piece: Uint8Array) => Promise<void>;
/** Reads content from the disk, one piece after another into the same buffer. */
export type ReadInto = (buffer: Buffer) => AsyncGenerator<Uint8Array>;

/** A response with or without the framework. */
interface Target {
  readonly raw: ServerResponse;
  /** Sends the headers, and returns the function that writes the body. */
  start(write: Write): Write;
}

function targetOf(reply: FastifyReply): Target {
  const start = (write: Write): Write => {
    reply.hijack();
    reply.raw.writeHead(reply.statusCode, reply.getHeaders() as OutgoingHttpHeaders);
    return pacedWriter(reply, write);
  };
  return { raw: reply.raw, start };
}

/**
 * Streams borrowed buffers. With `isAhead`, it reads the next while the kernel takes the current one. Throws if the first piece
 * cannot be read. A later error closes the connection, so that the client does not mistake a part for the whole.
 */
async function streamResponse(
  { raw, start }: Target,
  { next, close }: { readonly next: () => Promise<Piece>; readonly close: () => Promise<unknown> },
  flow: Pick<Flow, "onProgress"> & { readonly isAhead: boolean },
): Promise<void> {
  const first = await next();
  const writeNow = (piece: Uint8Array): Promise<void> =>
    new Promise((resolve, reject) => {
      const onClose = (): void =>
        reject(new CodedError("GONE", "the client closed the connection"));
      raw.once("close", onClose);
      raw.write(piece, (error) => {
        raw.off("close", onClose);
        flow.onProgress();
        if (error) reject(error);
        else resolve();
      });
    });
  try {
    const write = start(writeNow);
    for (let piece = first; piece.done !== true;) {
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
}

function streamFromDisk(target: Target, flow: Flow, readInto: ReadInto): Promise<void> {
  return withSpareBuffer(flow.bufferBytes, (buffer) => {
    const pieces = readInto(buffer);
    const source = {
      next: () => outflow.queueRead(() => pieces.next()),
      close: () => pieces.return(undefined),
    };
    return streamResponse(target, source, { onProgress: flow.onProgress, isAhead: false });
  }).finally(flow.release);
}

/** Like {@link sendThroughBuffer}, without the framework. Returns false if it has sent nothing. Never rejects. */
export async function sendDirectly(
  raw: ServerResponse,
  { status, headers }: { readonly status: number; readonly headers: string[] },
  readInto: ReadInto,
): Promise<boolean> {
  const { req: request } = raw;
  const ip = request.socket.remoteAddress;
  // Only the framework knows which proxies may name the client.
  if (ip === undefined || "x-forwarded-for" in request.headers) return false;
  const flow = enterFlow({ ip, raw: request }, { raw }, "buffer");
  if (flow === undefined) return false;
  const start = (write: Write): Write => {
    raw.writeHead(status, headers);
    return write;
  };
  return streamFromDisk({ raw, start }, flow, readInto).then(
    () => true,
    () => raw.headersSent || raw.destroyed,
  );
}

/**
 * Sends pieces that are read from the disk into one buffer, each once the kernel has the previous one. Throws like {@link
 * streamResponse}.
 */
export async function sendThroughBuffer(
  request: FastifyRequest,
  reply: FastifyReply,
  readInto: ReadInto,
): Promise<FastifyReply> {
  const flow = enterFlow(request, reply, "buffer");
  if (flow === undefined) return refuseFlow(reply);
  await streamFromDisk(targetOf(reply), flow, readInto);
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
  await streamResponse(targetOf(reply), source, { ...flow, isAhead }).finally(flow.release);
  return reply;
}
