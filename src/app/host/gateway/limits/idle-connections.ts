import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";

/**
 * How long an idle connection stays open, milliseconds. A new one costs a round trip and TCP slow start. The usual time
 * exceeds the 60 s of our clients and of common proxies, so that they close first.
 */
export const keepAliveMs = { usual: 65_000, crowded: 5_000 } as const;
/** An idle connection stays open this much longer than announced, as Node's do. Milliseconds. */
export const keepAliveGraceMs = 1000;

/**
 * Keeps idle connections from using up `maxConnections`. Once half of them are open, all get the short keep-alive time,
 * until a quarter are left.
 */
export function boundIdleConnections(framework: FastifyInstance): void {
  const { server } = framework;
  /** Bound: `httpConnectionsMax` open connections. */
  const open = new Set<Socket>();
  const keepAliveFor = (ms: number): void => {
    if (server.keepAliveTimeout === ms) return;
    // A connection with a request in progress has another timeout.
    const idleTimeout = server.keepAliveTimeout + keepAliveGraceMs;
    server.keepAliveTimeout = ms;
    for (const socket of open)
      if (socket.timeout === idleTimeout) socket.setTimeout(ms + keepAliveGraceMs);
  };
  const onConnection = (socket: Socket): void => {
    if (open.add(socket).size === Math.ceil(server.maxConnections / 2))
      keepAliveFor(keepAliveMs.crowded);
    socket.once("close", () => {
      if (open.size === Math.ceil(server.maxConnections / 4)) keepAliveFor(keepAliveMs.usual);
      open.delete(socket);
    });
  };
  // Not earlier: the listeners that `serveBareRequests` finds see only the connections that it hands over.
  framework.addHook("onReady", async () => void server.on("connection", onConnection));
}
