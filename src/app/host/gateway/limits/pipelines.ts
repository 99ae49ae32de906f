import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";

/** The requests of one connection that have no answer yet. */
interface Pipeline {
  begun: number;
  readonly waiting: (() => void)[];
  /** Their responses, in the order of the requests. */
  readonly open: Set<ServerResponse>;
}

/** Bound: one per connection, with its unanswered requests; dropped with the connection. */
const pipelines = new WeakMap<Socket, Pipeline>();

function pipelineOf(socket: Socket): Pipeline {
  const known = pipelines.get(socket);
  if (known !== undefined) return known;
  const pipeline = { begun: 0, waiting: [], open: new Set<ServerResponse>() };
  pipelines.set(socket, pipeline);
  socket.once("close", () => closeQueued(pipeline));
  return pipeline;
}

/**
 * Closes the responses that wait behind another one when the client leaves. Node emits `close` only on the response
 * whose turn it is, and whatever the others hold would never be released.
 */
function closeQueued({ open }: Pipeline): void {
  for (const response of open) {
    if (response.socket !== null || response.writableFinished) continue;
    response.destroy();
    response.emit("close");
  }
}

/**
 * Bounds the requests of one connection that are processed at once. Further ones wait, and the host stops reading the
 * connection until there is room again.
 */
export function boundPipelines(server: FastifyInstance): void {
  server.addHook("onRequest", async ({ raw: { socket } }, { raw: response }) => {
    const pipeline = pipelineOf(socket);
    pipeline.open.add(response);
    response.once("close", () => {
      pipeline.open.delete(response);
      ended(pipeline, socket);
    });
    if (pipeline.begun < limits.httpPipelinedMax) pipeline.begun++;
    else {
      socket.pause();
      await new Promise<void>((go) => pipeline.waiting.push(go));
    }
  });
}

/** Gives the place to the request that waited longest. If the client has left, the waiting ones are dropped. */
function ended(pipeline: Pipeline, socket: Socket): void {
  if (socket.destroyed) pipeline.waiting.length = 0;
  const next = pipeline.waiting.shift();
  if (next !== undefined) return next();
  // Only ends the pause made here: others may have paused the socket for reasons of their own.
  if (pipeline.begun-- === limits.httpPipelinedMax) socket.resume();
}

/**
 * Whether the client would take an error for the answer to the request that it sent last. It would not while it waits
 * for the answer to an earlier one, or after the answer has begun.
 */
export function mayAnswerError(socket: Socket): boolean {
  const open = [...(pipelines.get(socket)?.open ?? [])];
  return open.every(({ req, headersSent }) => !req.complete && !headersSent);
}
