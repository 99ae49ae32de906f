// The HTTP proxy of a command. It leads to the temporary registry and to the allowed hosts, and nowhere else.

import { once } from "node:events";
import {
  createServer,
  type IncomingHttpHeaders,
  type IncomingMessage,
  request,
  type ServerResponse,
} from "node:http";
import { type AddressInfo, connect, isIP, type Socket } from "node:net";
import { pipeline } from "node:stream/promises";
import { connect as connectTls } from "node:tls";
import { CodedError, messageOf } from "../../../core/base/index.ts";
import { trustedAuthorities } from "../../../io/dial/index.ts";
import { authorizationOf, proxyOf, withoutLogin } from "../../shared/import/index.ts";
import { type Destination, parseDestination } from "./allowed-hosts.ts";

/** Where a proxy leads. */
interface Routes {
  readonly registry: URL;
  readonly isAllowed: (destination: Destination) => boolean;
  /** Called with the `HOST:PORT` of each other request. */
  readonly onBlocked: (address: string) => void;
  readonly warn: (message: string) => void;
}

/** A proxy that is listening. */
interface ListeningProxy {
  readonly url: string;
  close(): Promise<void>;
}

/** The next hop: the destination, or the job's own proxy. */
interface Hop {
  readonly url: URL;
  readonly isProxy: boolean;
  readonly headers: Readonly<Record<string, string>>;
}

/** Listens on a free port of loopback. */
export async function startProxy(routes: Routes): Promise<ListeningProxy> {
  const server = createServer({ requestTimeout: 0 });
  // Bound: the connections of one command. The server forgets those that have become tunnels.
  const sockets = new Set<Socket>();
  server.on("connection", (socket) => {
    sockets.add(socket.on("error", () => undefined).on("close", () => sockets.delete(socket)));
  });
  server.on("request", (incoming, response) => {
    forward(incoming, response, routes).catch((error: unknown) => {
      if (response.headersSent) incoming.socket.resetAndDestroy();
      else response.writeHead(statusOf(error, routes), "Not Forwarded").end();
    });
  });
  server.on("connect", (incoming, _, head) => {
    tunnel(incoming, head, routes).catch((error: unknown) => {
      incoming.socket.end(`HTTP/1.1 ${statusOf(error, routes)} Not Forwarded\r\n\r\n`);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/`,
    close: async () => {
      const closed = once(server.close(), "close");
      for (const socket of sockets) socket.destroy();
      await closed;
    },
  };
}

class BlockedError extends Error {}

function statusOf(error: unknown, { onBlocked, warn }: Routes): number {
  if (error instanceof BlockedError) onBlocked(error.message);
  else warn(`cannot forward a request of the command: ${messageOf(error)}`);
  return error instanceof BlockedError ? 403 : 502;
}

const portOf = ({ port, protocol }: URL): string => port || (protocol === "https:" ? "443" : "80");

/** The gate for every form of request. `direct` is the address for a connection without the job's proxy. */
function nextHop(target: URL, direct: URL, { registry, isAllowed }: Routes): Hop {
  const [{ hostname }, port] = [target, portOf(target)];
  const isRegistry = `${hostname}:${port}` === registry.host;
  if (!isRegistry && !isAllowed({ hostname, port })) throw new BlockedError(`${hostname}:${port}`);
  const proxy = isRegistry ? undefined : proxyOf(target);
  if (proxy === undefined) return { url: direct, isProxy: false, headers: {} };
  if (!/^https?:/i.test(proxy))
    throw new CodedError("USAGE", "--allow-host needs an HTTP proxy in https_proxy, or none");
  const { url, login } = withoutLogin("http", proxy);
  const headers = login === undefined ? {} : { "proxy-authorization": authorizationOf(login) };
  return { url: new URL(url), isProxy: true, headers };
}

function dial(url: URL): Socket {
  const [host, port] = [url.hostname.replace(/^\[|\]$/g, ""), Number(portOf(url))];
  if (url.protocol !== "https:") return connect({ host, port, allowHalfOpen: true });
  const name = isIP(host) === 0 ? { servername: host } : {};
  return connectTls({ host, port, ...name, secureContext: trustedAuthorities() });
}

/** Leaves out the fields that concern only one connection (RFC 9110 §7.6.1). */
const endToEnd = (headers: IncomingHttpHeaders): IncomingHttpHeaders =>
  Object.fromEntries(
    Object.entries(headers).filter(
      ([name]) => !/^(connection|keep-alive|proxy-.*|trailer|upgrade|expect)$/.test(name),
    ),
  );

async function forward(
  incoming: IncomingMessage,
  response: ServerResponse,
  routes: Routes,
): Promise<void> {
  const target = URL.parse(incoming.url ?? "");
  if (target === null || !/^https?:$/.test(target.protocol))
    throw new CodedError("USAGE", "its target is no HTTP address");
  const hop = nextHop(target, target, routes);
  const outgoing = request({
    method: incoming.method,
    path: `${hop.isProxy ? target.origin : ""}${target.pathname}${target.search}`,
    headers: { ...endToEnd(incoming.headers), ...hop.headers, host: target.host },
    createConnection: () => dial(hop.url),
  });
  response.on("close", () => outgoing.destroy());
  outgoing.on("upgrade", (_, socket) => {
    socket.destroy();
    outgoing.emit("error", new CodedError("USAGE", "the server has switched to another protocol"));
  });
  // An error after the response has begun also ends its body.
  incoming.pipe(outgoing.on("error", () => undefined));
  const [reply] = (await once(outgoing, "response")) as [IncomingMessage];
  // twine shows the reason phrase.
  response.writeHead(reply.statusCode ?? 502, reply.statusMessage, endToEnd(reply.headers));
  await pipeline(reply, response);
}

async function tunnel(
  { url = "", socket: client }: IncomingMessage,
  head: Buffer,
  routes: Routes,
): Promise<void> {
  const { hostname, port } = parseDestination(url) ?? {};
  if (!hostname || !port) throw new BlockedError(url);
  const address = `${hostname}:${port}`;
  const hop = nextHop(new URL(`https://${address}`), new URL(`http://${address}`), routes);
  const upstream = dial(hop.url);
  client.on("close", () => upstream.destroy());
  await once(upstream, hop.url.protocol === "https:" ? "secureConnect" : "connect");
  const fields = Object.entries({ host: address, ...hop.headers }).map(
    (one) => `${one.join(": ")}\r\n`,
  );
  // The job's proxy sends the response itself.
  if (hop.isProxy) upstream.write(`CONNECT ${address} HTTP/1.1\r\n${fields.join("")}\r\n`);
  else client.write("HTTP/1.1 200 OK\r\n\r\n");
  // A clean end would make half of a response look complete.
  upstream.on("error", () => client.resetAndDestroy()).write(head);
  client.pipe(upstream).pipe(client);
}
