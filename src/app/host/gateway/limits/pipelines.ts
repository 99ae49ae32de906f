import type { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";

/** The requests of one connection that have no response yet. */
interface Pipeline {
  active: number;
  readonly waiting: (() => void)[];
  /** Their responses, in the order of the requests. */
  readonly open: Set<ServerResponse>;
}

/** Bound: one per connection, with its pending requests; dropped with the connection. */
const pipelines = new WeakMap<Socket, Pipeline>();

function pipelineOf(socket: Socket): Pipeline {
  const existing = pipelines.get(socket);
  if (existing !== undefined) return existing;
  const pipeline = { active: 0, waiting: [], open: new Set<ServerResponse>() };
  pipelines.set(socket, pipeline);
  socket.once("close", () => closeQueued(pipeline));
  return pipeline;
}

/**
 * Closes the responses that are queued behind another one when the client disconnects. Node emits `close` only on the
 * active response, so the resources of the others would never be released.
 */
function closeQueued({ open }: Pipeline): void {
  for (const response of open) {
    if (response.socket !== null || response.writableFinished) continue;
    response.destroy();
    response.emit("close");
  }
}

/**
 * Bounds the pipelined requests of one connection that are processed at once. Further ones wait, and the host stops
 * reading the connection until a slot is free.
 */
export function boundPipelines(server: FastifyInstance): void {
  server.addHook("onRequest", async ({ raw: { socket } }, { raw: response }) => {
    const pipeline = pipelineOf(socket);
    pipeline.open.add(response);
    response.once("close", () => {
      pipeline.open.delete(response);
      releaseSlot(pipeline, socket);
    });
    if (pipeline.active < limits.httpPipelinedMax) pipeline.active++;
    else {
      socket.pause();
      await new Promise<void>((resume) => pipeline.waiting.push(resume));
    }
  });
}

/**
 * Passes the slot to the request that has waited longest. If the client has disconnected, drops the waiting requests.
 */
function releaseSlot(pipeline: Pipeline, socket: Socket): void {
  if (socket.destroyed) pipeline.waiting.length = 0;
  const next = pipeline.waiting.shift();
  if (next !== undefined) return next();
  // Only ends the pause made here: others may have paused the socket for reasons of their own.
  if (pipeline.active-- === limits.httpPipelinedMax) socket.resume();
}

/** Records a response that is prepared without the framework, for {@link maySendError}. */
export function notePending(socket: Socket, response: ServerResponse): void {
  const { open } = pipelineOf(socket);
  open.add(response);
  response.once("close", () => open.delete(response));
}

/**
 * Whether the client would read an error as the response to its last request. It would not while it waits for an
 * earlier response, or after the response has started.
 */
export function maySendError(socket: Socket): boolean {
  const open = [...(pipelines.get(socket)?.open ?? [])];
  return open.every(({ req, headersSent }) => !req.complete && !headersSent);
}
