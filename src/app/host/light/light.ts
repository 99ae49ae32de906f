import { join } from "node:path";
import type { FastifyInstance } from "fastify";
import { messageOf } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import {
  asEpochTrust,
  type Lie,
  type LogWitnessOptions,
  MarkFile,
  type MarkStore,
  MirrorClient,
  WritersClock,
} from "../../client/verify/index.ts";
import { apiPrefix, type LightStatus, lightStatusRoute } from "../../shared/api/index.ts";
import { configureServer, listenOn, type TrafficObserver, treeRoutes } from "../gateway/index.ts";
import { DishonestServers } from "./dishonest-servers.ts";
import { HeadCache } from "./head-cache.ts";
import { LightHost } from "./light-host.ts";
import { type LightCacheOptions, openContent } from "./open-content.ts";
import { SavedHead } from "./saved-head.ts";

/** After this long without a response, another server is tried, milliseconds. */
const timeoutMs = 3000;
/** A proxy without requests must still learn of takedowns and of new writers. */
const pollEveryMs = 15_000;

export interface LightOptions {
  readonly trust: Trust;
  /** Servers to fetch from. None of them is trusted. */
  readonly servers: readonly string[];
  readonly moreServers?: () => readonly string[];
  readonly listen: { readonly host: string; readonly port: number };
  /** Directory for the newest head that was seen, and for the records of dishonest servers. */
  readonly stateDirectory: string;
  /** Default: a file in `stateDirectory`. */
  readonly marks?: MarkStore;
  /** A state that no quorum has confirmed within this many seconds is not served. */
  readonly maxAgeS: number;
  /** Outside witnesses that must have cosigned the state. */
  readonly logWitnesses?: LogWitnessOptions | undefined;
  /** Whether that age is measured by this machine's clock, without asking the writers. */
  readonly usesLocalClock?: boolean;
  /** Called for each response, for an access log. */
  readonly onResponse?: TrafficObserver["log"];
  /** A waiting period for all URLs. */
  readonly periodMs?: number | undefined;
  /** Base URL under which clients reach the proxy. */
  readonly externalUrl?: string | undefined;
  readonly cache?: LightCacheOptions | undefined;
  /** Reverse proxies whose `X-Forwarded-For` names the client. */
  readonly proxies?: readonly string[] | undefined;
  readonly onLie?: (lie: Lie) => void;
}

export interface RunningLight {
  readonly port: number;
  close(): Promise<void>;
}

/**
 * Starts a proxy for tools that verify nothing. It verifies everything against the genesis before it passes it on,
 * whatever server it came from. Throws if it cannot listen, or if neither a server nor its cache proves a state.
 */
export async function openLight(options: LightOptions): Promise<RunningLight> {
  const { servers, stateDirectory, maxAgeS, onLie } = options;
  const trust = asEpochTrust(options.trust);
  const dishonest = new DishonestServers({ directory: stateDirectory, trust, servers });
  const recorded = await dishonest.load();
  const { marks = new MarkFile(stateDirectory, trust.network.group) } = options;
  const client: MirrorClient = new MirrorClient({
    trust,
    servers,
    moreServers: options.moreServers,
    timeoutMs,
    logWitnesses: options.logWitnesses,
    marks,
    // The head cache bounds the age of what is served.
    maxAgeS: Number.POSITIVE_INFINITY,
    onLie: (lie) => {
      dishonest.remember(lie);
      onLie?.(lie);
      // Hosts sign only responses about the newest height. Such a response is judged by the height that it names.
      const url = lie.url?.replace(/^\/@\d+/, "");
      if (url !== undefined) void dishonest.prove(lie.server, url).catch(() => undefined);
    },
  });
  client.distrust(recorded.map(({ server }) => server));
  const clock = options.usesLocalClock
    ? { nowMs: async () => Date.now() }
    : new WritersClock(trust, {});
  const saved = new SavedHead(
    join(options.cache?.directory ?? stateDirectory, `${trust.network.group}.served`),
  );
  // The saved state has no cosignatures of witnesses.
  await saved.load(trust, options.cache && !options.logWitnesses ? marks : undefined);
  const heads = new HeadCache(client, { trust, maxAgeS, clock, saved });
  const content = await openContent({ client, heads }, options.cache);
  const host = new LightHost({
    ...options,
    client,
    heads,
    read: content.read,
    network: trust.network,
  });
  const server = configureServer(
    options.proxies,
    options.onResponse && { log: options.onResponse },
  );
  server.get(lightStatusRoute.route, (_, reply) =>
    reply
      .header("cache-control", "no-store")
      .send({ ...buildStatus({ trust, client, heads, dishonest }), cache: content.cache?.status }),
  );
  server.get(`${apiPrefix}*`, (_, reply) =>
    reply.code(404).send({
      code: "NOT_FOUND",
      message: "this proxy serves only trees; send API requests to a writer or reader",
    }),
  );
  refreshBeforeRequests(server, host);
  treeRoutes(server, () => host);
  const polling = setInterval(
    () => void heads.newest().catch(() => undefined),
    pollEveryMs,
  ).unref();
  const close = async (): Promise<void> => {
    clearInterval(polling);
    await server.close();
    await content.close();
    await dishonest.saved();
  };
  try {
    const port = await listenOn(server, options.listen);
    await heads.newest();
    return { port, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Gets the newest state before each request for a tree, and refuses the request if there is none. */
function refreshBeforeRequests(server: FastifyInstance, host: LightHost): void {
  server.addHook("preHandler", async (request, reply) => {
    if (request.raw.url?.startsWith(apiPrefix) === true) return;
    try {
      await host.prepare();
    } catch (error) {
      const { status, code } = host.mapError(error);
      const message = messageOf(error);
      return reply.code(status).header("cache-control", "no-store").send({ code, message });
    }
  });
}

function buildStatus(deps: {
  readonly trust: Trust;
  readonly client: MirrorClient;
  readonly heads: HeadCache;
  readonly dishonest: DishonestServers;
}): LightStatus {
  const { last, problem } = deps.heads;
  return {
    group: deps.trust.network.group,
    height: last?.height ?? 0,
    leaseS: last?.leaseS ?? 0,
    servers: deps.client.standings,
    liars: deps.dishonest.rows,
    problem,
  };
}
