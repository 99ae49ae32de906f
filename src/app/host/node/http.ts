import type { FastifyInstance } from "fastify";
import type { Bandwidth } from "../../shared/http/index.ts";
import type { FileIndex } from "../file-index/index.ts";
import {
  blobRoutes,
  configureServer,
  consolePage,
  eventRoutes,
  fileLocationsRoute,
  type GatewayHost,
  hostRoutes,
  limitContentRate,
  listenOn,
  logRoutes,
  messageRoutes,
  mirrorPages,
  type NeighbourHost,
  neighbourRoutes,
  signResponse,
  skipRoute,
  type TrafficObserver,
  treeRoutes,
  withholdBlobs,
} from "../gateway/index.ts";
import { type RegisterService, registerRoutes } from "../register-service/index.ts";
import type { FeatureLookup } from "./feature.ts";
import { accountabilityFeature, features } from "./features.ts";

/** A host in one epoch, as its public HTTP server sees it. */
export interface GatewayContext extends GatewayHost {
  readonly use: FeatureLookup;
  readonly registers: RegisterService;
  readonly neighbours: NeighbourHost;
  readonly files: FileIndex;
  readonly bandwidth: Bandwidth;
}

/**
 * Opens the public HTTP server with the core routes and those of all features. `current` returns the host in its
 * current epoch. A handler calls it first, and again after every wait.
 */
export async function openGateway(
  current: () => GatewayContext,
  listen: { readonly host: string; readonly port: number },
  {
    proxies,
    observer,
  }: { readonly proxies?: readonly string[]; readonly observer?: TrafficObserver } = {},
): Promise<{ readonly server: FastifyInstance; readonly port: number }> {
  const server = configureServer(proxies, observer);
  limitContentRate(server, () => current().bandwidth.outbound);
  withholdBlobs(server, current);
  hostRoutes(server, current);
  logRoutes(server, current);
  skipRoute(server, current);
  blobRoutes(server, current);
  messageRoutes(server, current);
  eventRoutes(server, current);
  mirrorPages(server, current);
  consolePage(server);
  for (const feature of features) feature.routes?.(server, () => current().use(feature));
  registerRoutes(server, () => current().registers);
  neighbourRoutes(server, () => current().neighbours);
  fileLocationsRoute(server, () => current().files);
  treeRoutes(server, current, (exchange, response) =>
    signResponse(
      { ...exchange, host: current(), signer: current().use(accountabilityFeature).possession },
      response,
    ),
  );
  return { server, port: await listenOn(server, listen) };
}
