import type { FastifyInstance } from "fastify";

interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** Starts to listen and returns the port, which the system may have chosen. */
export async function listenOn(server: FastifyInstance, { host, port }: Endpoint): Promise<number> {
  await server.listen({ host, port });
  const address = server.server.address();
  return typeof address === "object" && address !== null ? address.port : port;
}
