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

/** A host in one epoch, as its public HTTP server sees it. */
export interface Served extends GatewayHost {
  readonly use: FeatureLookup;
  readonly registers: OwnRegisters;
  readonly neighbours: NeighbourHost;
  readonly files: FileIndex;
}

/**
 * Opens the public HTTP server with the core routes and those of all features. `current` returns the host in its
 * current epoch. A handler calls it first, and again after every wait.
 */
export async function openGateway(
  current: () => Served,
  listen: { readonly host: string; readonly port: number },
  proxies: readonly string[] = [],
): Promise<{ readonly server: FastifyInstance; readonly port: number }> {
  const server = configureServer(proxies);
  hostRoutes(server, current);
  logRoutes(server, current);
  skipRoute(server, current);
  blobRoutes(server, current);
  messageRoutes(server, current);
  eventsRoute(server, current);
  mirrorPages(server, current);
  consolePage(server);
  for (const feature of features) feature.routes?.(server, () => current().use(feature));
  registerRoutes(server, () => current().registers);
  neighbourRoutes(server, () => current().neighbours);
  filePlacesRoute(server, () => current().files);
  treeRoutes(server, current, (exchange, response) =>
    signAnswer({ ...exchange, by: current().use(accountabilityFeature).possession }, response),
  );
  return { server, port: await listenOn(server, listen) };
}
