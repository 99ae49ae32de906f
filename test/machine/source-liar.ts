import type { IncomingMessage, ServerResponse } from "node:http";
import { lyingSource } from "../../sim/adversaries/lying-source.ts";
import type { HttpReply, HttpRequest, HttpServer } from "../../sim/kernel/http.ts";
import { defaultPorts } from "../../src/app/host/node/index.ts";
import {
  commitsEndpoint,
  hopsEndpoint,
  snapshotOfferEndpoint,
} from "../../src/app/shared/api/index.ts";
import { Prng } from "../../src/core/base/index.ts";
import type { SourceLiar, SourceLies, SourceRoute } from "../walk/source-lies.ts";
import { life } from "./events.ts";

/** Marks the requests by which the liar gets the honest response from its own gateway. */
const truthHeader = "x-truth";
/** Time between two bytes of an endless response, milliseconds. It is shorter than every idle timeout. */
const trickleMs = 1000;
/** The number of parts in which a slow response is sent. */
const slowParts = 8;

const statusByCode: Readonly<Record<string, number>> = {
  NOT_FOUND: 404,
  OTHER_EPOCH: 409,
  OTHER_GROUP: 409,
  HISTORY_GONE: 410,
};

interface Liar {
  readonly host: string;
  readonly random: Prng;
  /** Route and tactic → its server. It outlasts restarts, so that it can repeat old responses. */
  readonly servers: Map<string, HttpServer>;
  lies: SourceLies;
  url: string;
}

let liar: Liar | undefined;

function routeOf(path: string): SourceRoute | undefined {
  if (path === hopsEndpoint.route) return "hops";
  if (path === commitsEndpoint.route) return "commits";
  if (path === snapshotOfferEndpoint.route) return "offer";
  return path.startsWith(`${snapshotOfferEndpoint.route}/`) ? "pieces" : undefined;
}

/** `body` is the path, since all pieces share one route. */
async function fetchTruth({ url }: Liar, { params, body }: HttpRequest): Promise<HttpReply> {
  const query = new URLSearchParams(params as Record<string, string>);
  const response = await fetch(`${url}${Buffer.from(body ?? [])}?${query}`, {
    headers: { [truthHeader]: "yes" },
  });
  if (response.ok) return { body: new Uint8Array(await response.arrayBuffer()) };
  return { code: ((await response.json()) as { readonly code: string }).code };
}

function serverOf(own: Liar, route: SourceRoute, tactic: string): HttpServer {
  const context = { random: own.random, positionsOf: () => [], onLie: () => undefined };
  const lie = (): HttpServer =>
    lyingSource(
      context,
      tactic === "any" ? undefined : tactic,
    )((request) => fetchTruth(own, request).catch(() => "silence"));
  const server = own.servers.get(`${route} ${tactic}`) ?? lie();
  own.servers.set(`${route} ${tactic}`, server);
  return server;
}

function send(response: ServerResponse, reply: HttpReply): void {
  if (reply === "silence" || response.destroyed) return;
  if ("code" in reply) {
    response.writeHead(statusByCode[reply.code] ?? 503, { "content-type": "application/json" });
    response.end(JSON.stringify({ code: reply.code, message: "refused" }));
  } else if (reply.spreadMs === undefined) response.end(reply.body);
  else sendSlowly(response, reply.body, reply.spreadMs);
}

function sendSlowly(response: ServerResponse, body: Uint8Array, spreadMs: number): void {
  const isEndless = spreadMs === Number.POSITIVE_INFINITY;
  const partBytes = Math.ceil(body.length / slowParts);
  let sent = 0;
  const sendPart = (): void => {
    response.write(isEndless ? "." : body.subarray(sent, sent + partBytes));
    sent += partBytes;
    if (isEndless || sent < body.length) return;
    clearInterval(timer);
    response.end();
  };
  const timer = setInterval(sendPart, isEndless ? trickleMs : spreadMs / slowParts);
  response.once("close", () => clearInterval(timer));
}

/** Returns false if the request gets an honest response. */
function lieTo(own: Liar, request: IncomingMessage, response: ServerResponse): boolean {
  const { pathname, searchParams } = new URL(request.url ?? "", own.url);
  const route = routeOf(pathname);
  const tactic = route && own.lies[route];
  if (route === undefined || tactic === undefined) return false;
  if (request.method !== "GET" || truthHeader in request.headers) return false;
  const params = Object.fromEntries(searchParams);
  const server = serverOf(own, route, tactic);
  void server({ from: "", route, params, body: Buffer.from(pathname) }).then((reply) =>
    send(response, reply),
  );
  return true;
}

const { openGateway } = defaultPorts;
const openLyingGateway: typeof openGateway = async (...args) => {
  const own = liar?.host === life().name ? liar : undefined;
  const gateway = await openGateway(...args);
  if (own === undefined) return gateway;
  own.url = `http://127.0.0.1:${gateway.port}`;
  const { server } = gateway.server;
  const honest = server.listeners("request");
  server.removeAllListeners("request").on("request", (request, response) => {
    if (lieTo(own, request, response)) return;
    for (const listener of honest) listener.call(server, request, response);
  });
  return gateway;
};
Object.assign(defaultPorts, { openGateway: openLyingGateway });

/** Begins with a new machine, on which no source lies. */
export function resetSourceLiar(): void {
  liar = undefined;
}

/** Lets a real host use the tactics of the simulator's lying sources. */
export const sourceLiar: SourceLiar = {
  appoint: (host, seed) => {
    liar = { host, random: new Prng(seed), servers: new Map(), lies: {}, url: "" };
  },
  tell: (lies) => {
    if (liar !== undefined) liar.lies = lies;
  },
};
