import { once } from "node:events";
import { networkInterfaces } from "node:os";
import type { FastifyInstance } from "fastify";

interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** Starts to listen and returns the port, which the system may have chosen. */
export async function listenOn(server: FastifyInstance, { host, port }: Endpoint): Promise<number> {
  if (host === "localhost" || canListInterfaces()) await server.listen({ host, port });
  else await listenDirectly(server, { host, port });
  const address = server.server.address();
  return typeof address === "object" && address !== null ? address.port : port;
}

/** False in a sandbox that forbids netlink sockets. */
function canListInterfaces(): boolean {
  try {
    networkInterfaces();
    return true;
  } catch {
    return false;
  }
}

/**
 * Bypasses Fastify's `listen`. On `0.0.0.0` that lists the interfaces for a log line, in a callback whose exception no
 * caller can catch.
 */
async function listenDirectly(server: FastifyInstance, endpoint: Endpoint): Promise<void> {
  // Fastify closes open connections only if it began to listen itself.
  server.addHook("preClose", async () => server.server.closeAllConnections());
  await server.ready();
  await once(server.server.listen(endpoint), "listening");
}
