import type { FastifyInstance } from "fastify";
import { type NeighbourHost, neighbourRoutes } from "../discovery/index.ts";
import { type FileIndex, filePlacesRoute } from "../file-index/index.ts";
import {
  blobRoutes,
  configureServer,
  consolePage,
  eventsRoute,
  type GatewayHost,
  hostRoutes,
  listenOn,
  logRoutes,
  messageRoutes,
  mirrorPages,
  signAnswer,
  skipRoute,
  treeRoutes,
} from "../gateway/index.ts";
import { type OwnRegisters, registerRoutes } from "../register-service/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { accountabilityFeature, features } from "./features.ts";

/** A host in one epoch, as its public HTTP service sees it. */
export interface Served extends GatewayHost {
  readonly use: FeatureLookup;
  readonly registers: OwnRegisters;
  readonly neighbours: NeighbourHost;
  readonly files: FileIndex;
}

/**
 * Opens the public HTTP service: this is the list of all its routes. `now` returns the host in its present epoch. A
 * handler calls it first, and again after every wait.
 */
export async function openGateway(
  now: () => Served,
  listen: { readonly host: string; readonly port: number },
  proxies: readonly string[] = [],
): Promise<{ readonly server: FastifyInstance; readonly port: number }> {
  const server = configureServer(proxies);
  hostRoutes(server, now);
  logRoutes(server, now);
  skipRoute(server, now);
  blobRoutes(server, now);
  messageRoutes(server, now);
  eventsRoute(server, now);
  mirrorPages(server, now);
  consolePage(server);
  for (const feature of features) feature.routes?.(server, () => now().use(feature));
  registerRoutes(server, () => now().registers);
  neighbourRoutes(server, () => now().neighbours);
  filePlacesRoute(server, () => now().files);
  treeRoutes(server, now, (exchange, answer) =>
    signAnswer({ ...exchange, by: now().use(accountabilityFeature).possession }, answer),
  );
  return { server, port: await listenOn(server, listen) };
}
