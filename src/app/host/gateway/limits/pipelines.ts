import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { originOf } from "./waiters.ts";

/** The unfinished responses of each connection. Bound: `httpPipelineLengthMax` each; dropped with the connection. */
const pending = new WeakMap<Socket, Set<ServerResponse>>();

/** Estimates the memory of a request that waits. */
function weightOf({ url = "", rawHeaders, headers }: IncomingMessage): number {
  const hasBody = "content-length" in headers || "transfer-encoding" in headers;
  const fixed = 3072 + url.length + (hasBody ? 256 * 1024 : 0);
  return rawHeaders.reduce((sum, { length }) => sum + length + 64, fixed);
}

/** The waiting requests of one address. */
interface Share {
  bytes: number;
  readonly bySocket: Map<Socket, number>;
}

/** Bounds the memory of waiting requests by closing connections, because Node's parser undoes any pause. */
class WaitingRequests {
  /** Bound: `httpConnectionsMax` connections in all. */
  readonly #shares = new Map<string, Share>();
  #bytes = 0;

  /** Returns a function that ends the wait. */
  add(request: IncomingMessage): () => void {
    const { socket } = request;
    const origin = originOf(socket.remoteAddress ?? "");
    const share = this.#shares.get(origin) ?? { bytes: 0, bySocket: new Map<Socket, number>() };
    this.#shares.set(origin, share);
    if (!share.bySocket.has(socket)) {
      share.bySocket.set(socket, 0);
      socket.once("close", () => this.#forget(origin, socket));
    }
    const bytes = weightOf(request);
    this.#charge(share, socket, bytes);
    while (this.#bytes > limits.httpPipelinedBytesMax) this.#closeHeaviest();
    return () => this.#charge(share, socket, -bytes);
  }

  #charge(share: Share, socket: Socket, bytes: number): void {
    const before = share.bySocket.get(socket);
    if (before === undefined) return;
    share.bySocket.set(socket, before + bytes);
    share.bytes += bytes;
    this.#bytes += bytes;
  }

  #forget(origin: string, socket: Socket): void {
    const share = this.#shares.get(origin);
    if (share === undefined) return;
    this.#charge(share, socket, -(share.bySocket.get(socket) ?? 0));
    share.bySocket.delete(socket);
    if (share.bySocket.size === 0) this.#shares.delete(origin);
  }

  #closeHeaviest(): void {
    const [origin, share] = [...this.#shares].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
    const [socket] = [...share.bySocket].reduce((a, b) => (b[1] > a[1] ? b : a));
    this.#forget(origin, socket);
    socket.destroy();
  }
}

/**
 * Serves the requests of a connection one at a time. No handler sees a request before its response can be sent, so a
 * pipelined one holds no content, descriptor or slot.
 */
export function boundPipelines(framework: FastifyInstance): void {
  const { server } = framework;
  const waiting = new WaitingRequests();
  framework.addHook("onRequest", ({ raw: { socket } }, { raw }, proceed) => {
    notePending(socket, raw);
    proceed();
  });
  // Not earlier, so that the gate stands before the fast path too.
  framework.addHook("onReady", async () => {
    const listeners = server.listeners("request") as RequestListener[];
    const dispatch: RequestListener = (request, response) => {
      if (request.socket.destroyed) return;
      for (const listener of listeners) listener.call(server, request, response);
    };
    server.removeAllListeners("request").on("request", (request, response) => {
      const { socket } = request;
      if (response.socket !== null || socket.destroyed) return dispatch(request, response);
      if (notePending(socket, response) > limits.httpPipelineLengthMax)
        return void socket.destroy();
      const endWait = waiting.add(request);
      response.once("socket", () => {
        endWait();
        setImmediate(dispatch, request, response);
      });
    });
  });
}

/** Records an unfinished response, for {@link maySendError}. Returns how many its connection has. */
export function notePending(socket: Socket, response: ServerResponse): number {
  const open = pending.get(socket) ?? new Set();
  if (!open.has(response)) response.once("close", () => open.delete(response));
  pending.set(socket, open.add(response));
  return open.size;
}

/**
 * Whether the client would read an error as the response to its last request. It would not while it waits for an
 * earlier response, or after the response has started.
 */
export function maySendError(socket: Socket): boolean {
  const open = [...(pending.get(socket) ?? [])];
  return open.every(({ req, headersSent }) => !req.complete && !headersSent);
}
