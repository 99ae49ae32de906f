import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { RequestMemory } from "./request-memory.ts";

/** The unfinished responses of each connection. Bound: `httpPipelineLengthMax` each; dropped with the connection. */
const pending = new WeakMap<Socket, Set<ServerResponse>>();

function track(socket: Socket): Set<ServerResponse> {
  const open = new Set<ServerResponse>();
  pending.set(socket, open);
  socket.prependOnceListener("close", () => {
    if (open.size > 1) setImmediate(dropPipeline, socket, [...open]);
  });
  return open;
}

/**
 * Frees the waiting requests of a closed connection, whose handler may be queued for much longer. They are reachable
 * from it through Node's callbacks.
 */
function dropPipeline(socket: Socket, responses: readonly ServerResponse[]): void {
  pending.get(socket)?.clear();
  for (const event of ["data", "end", "drain", "close"]) socket.removeAllListeners(event);
  for (const response of responses)
    Object.assign(response.removeAllListeners("finish"), { _onPendingData: () => undefined });
}

/**
 * Returns a response class that bounds what Node has parsed. Its constructor is the only place that every request
 * passes, since Node responds to some by itself.
 */
export function boundedResponses(Base: typeof ServerResponse): typeof ServerResponse {
  const memory = new RequestMemory();
  return class<Request extends IncomingMessage> extends Base<Request> {
    constructor(...args: [Request]) {
      super(...args);
      const [request] = args;
      const { socket, headers } = request;
      const open = (pending.get(socket) ?? track(socket)).add(this);
      // Each limit listens for the end, which exceeds the ten at which Node warns.
      this.setMaxListeners(20).once("close", () => open.delete(this));
      if (open.size > limits.httpPipelineLengthMax) socket.destroy();
      const hasBody = "content-length" in headers || "transfer-encoding" in headers;
      if (!socket.destroyed && (hasBody || open.size > 1)) memory.meter(request, this);
    }
  };
}

/**
 * Serves the requests of a connection one at a time. No handler sees a request before its response can be sent, so a
 * pipelined one holds no content, descriptor or slot.
 */
export function boundPipelines(framework: FastifyInstance): void {
  const { server } = framework;
  // Not earlier, so that the gate stands before the fast path too.
  framework.addHook("onReady", async () => {
    const listeners = server.listeners("request") as RequestListener[];
    const dispatch: RequestListener = (request, response) => {
      if (request.socket.destroyed) return;
      for (const listener of listeners) listener.call(server, request, response);
    };
    server.removeAllListeners("request").on("request", (request, response) => {
      if (response.socket !== null) dispatch(request, response);
      else response.once("socket", () => setImmediate(dispatch, request, response));
    });
  });
}

/**
 * Whether the client would read an error as the response to its last request. It would not while it waits for an
 * earlier response, or after the response has started.
 */
export function maySendError(socket: Socket): boolean {
  const open = [...(pending.get(socket) ?? [])];
  return open.every(({ req, socket: own, headersSent, writableEnded, writableFinished }) =>
    req.complete ? writableFinished || (writableEnded && own !== null) : !headersSent,
  );
}
