import { ServerResponse } from "node:http";
import type { Socket } from "node:net";
import Fastify, { type FastifyInstance, type FastifyServerOptions } from "fastify";
import { InvariantError, limits } from "../../../core/base/index.ts";
import { BusyError } from "../../shared/async/index.ts";
import { withoutPorts } from "./forwarded-for.ts";
import { reserveConnections } from "./limits/connections.ts";
import { shareFairly } from "./limits/fair-share.ts";
import { boundIdleConnections, keepAliveMs } from "./limits/idle-connections.ts";
import { boundLargeResponses } from "./limits/large-responses.ts";
import { boundedResponses, boundPipelines, maySendError } from "./limits/pipelines.ts";
import { refuse } from "./refuse.ts";
import { normaliseTarget } from "./request-target.ts";
import { observedResponses, observers, type TrafficObserver } from "./traffic/observer.ts";

/** Error codes by HTTP status, for errors that no handler caught. Bound: six constant entries. */
const codes: ReadonlyMap<number, string> = new Map([
  [404, "NOT_FOUND"],
  [405, "NOT_ALLOWED"],
  [413, "TOO_LONG"],
  [415, "UNSUPPORTED_TYPE"],
  [500, "INTERNAL"],
  [503, "BUSY"],
]);

/** Time that a client has to read an error response before its connection is closed, milliseconds. */
const lingerMs = 1000;

/** Status and code for Node's client errors, by the suffix of their code. Any other one is a 400. */
const clientErrors: readonly (readonly [end: string, status: string, code: string])[] = [
  ["_HEADER_OVERFLOW", "431 Request Header Fields Too Large", "TOO_LONG"],
  ["_REQUEST_TIMEOUT", "408 Request Timeout", "TOO_SLOW"],
];

/** Responds, if possible, to a request that is malformed or timed out, and closes the connection. */
function clientErrorHandler(
  error: Error & { code?: string },
  socket: Socket,
  observer?: TrafficObserver,
): void {
  if (!socket.writable || error.code === "ECONNRESET" || !maySendError(socket))
    return void socket.destroy();
  const match = clientErrors.find(([suffix]) => error.code?.endsWith(suffix));
  const [, status, code] = match ?? ["", "400 Bad Request", "BAD_REQUEST"];
  const body = JSON.stringify({ code, message: error.message });
  const fields = `Content-Type: application/json\r\nContent-Length: ${Buffer.byteLength(body)}`;
  const sent = [Number.parseInt(status, 10), Buffer.byteLength(body)] as const;
  observer?.count?.("", ...sent);
  observer?.log?.({ peer: socket.remoteAddress, line: "-" }, ...sent);
  const close = (): void => void socket.destroy();
  setTimeout(close, lingerMs).unref();
  socket.end(`HTTP/1.1 ${status}\r\n${fields}\r\nConnection: close\r\n\r\n${body}`, close);
}

function noSchema(): never {
  throw new InvariantError("no route has a schema");
}

/**
 * For servers whose handlers validate requests themselves. Loading the schema compilers takes longer than opening a
 * port.
 */
export const withoutSchemas: Required<Pick<FastifyServerOptions, "schemaController">> = {
  schemaController: { compilersFactory: { buildValidator: noSchema, buildSerializer: noSchema } },
};

/** Returns an HTTP server with our limits and no routes. It trusts the client addresses that `proxies` forward. */
export function configureServer(
  proxies: readonly string[] = [],
  observer?: TrafficObserver,
): FastifyInstance {
  const server = Fastify({
    ...withoutSchemas,
    trustProxy: proxies.length > 0 && [...proxies],
    rewriteUrl: ({ url = "/", headers }) => {
      headers["x-forwarded-for"] &&= withoutPorts(headers["x-forwarded-for"].toString());
      return normaliseTarget(url);
    },
    clientErrorHandler: (error, socket) => clientErrorHandler(error, socket, observer),
    // The framework's own refusals have the same form as ours.
    frameworkErrors: (error, _, reply) =>
      void refuse(reply, error.statusCode ?? 400, "BAD_REQUEST", error.message),
    bodyLimit: limits.requestBytesMax,
    // Otherwise the long polls of followers would delay a shutdown until they time out.
    forceCloseConnections: true,
    keepAliveTimeout: keepAliveMs.usual,
    connectionTimeout: 120_000,
    routerOptions: { maxParamLength: limits.pathBytesMax * 3, ignoreDuplicateSlashes: false },
    http: {
      ServerResponse: boundedResponses(observer ? observedResponses(observer) : ServerResponse),
      maxHeaderSize: limits.httpHeaderBytesMax,
      headersTimeout: 10_000,
      connectionsCheckingInterval: 5_000,
    },
  });
  if (observer !== undefined) observers.set(server.server, observer);
  server.server.maxConnections = limits.httpConnectionsMax;
  // Not earlier: the listeners that `serveBareRequests` finds see only the connections that it hands over.
  server.addHook("onReady", async () => reserveConnections(server.server));
  server.server.maxRequestsPerSocket = 100_000;
  boundIdleConnections(server);
  boundPipelines(server);
  boundLargeResponses(server);
  // Everything served is public, and clients verify it. So pages of other origins may read it too.
  server.addHook("onRequest", async (request, reply) => {
    reply.header("access-control-allow-origin", "*").header("x-content-type-options", "nosniff");
    const hosts = request.raw.rawHeaders.filter((name, i) => i % 2 === 0 && /^host$/i.test(name));
    if (hosts.length > 1)
      return refuse(reply, 400, "BAD_REQUEST", "the request has more than one Host header");
    return undefined;
  });
  shareFairly(server);
  // Small bodies arrive unparsed. Handlers read streams themselves.
  server.addContentTypeParser("application/octet-stream", { parseAs: "buffer" }, (_, body, done) =>
    done(null, body),
  );
  server.addContentTypeParser("application/json", { parseAs: "string" }, (_, text, done) =>
    done(null, text),
  );
  server.addContentTypeParser("application/vnd.smalti.stream", (_, __, done) => done(null));
  server.setErrorHandler((error: Error & { statusCode?: number }, _, reply) => {
    const status = error.statusCode ?? 500;
    if (error instanceof BusyError) reply.header("retry-after", "2");
    return refuse(reply, status, codes.get(status) ?? "BAD_REQUEST", error.message);
  });
  server.setNotFoundHandler((request, reply) =>
    refuse(reply, 404, "NOT_FOUND", `${request.method} ${request.url}: no such URL`),
  );
  return server;
}
