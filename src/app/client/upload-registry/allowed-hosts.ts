// The temporary registry as a proxy: it forwards requests only to the hosts that the user has named.

import { Agent, type IncomingMessage, request, type ServerResponse } from "node:http";
import { connect, type Socket } from "node:net";
import { unescape as decodePercent } from "node:querystring";
import { type Duplex, pipeline } from "node:stream";
import { connect as connectTls } from "node:tls";
import { CodedError, messageOf } from "../../../core/base/index.ts";

/** Where a request goes. `hostname` has the brackets of an IPv6 address. */
export interface Destination {
  readonly hostname: string;
  readonly port: string;
}

/** Parses `HOST[:PORT]`. A port that is left out is empty. */
export function parseDestination(text: string): Destination | undefined {
  const [, host, port = ""] = /^([\w.-]+|\[[\da-f:.]+\])(?::([1-9]\d{0,4}))?$/i.exec(text) ?? [];
  const hostname = host && URL.parse(`http://${host}:${port}`)?.hostname;
  return hostname ? { hostname, port } : undefined;
}

/** Returns a test for the destinations that some `HOST[:PORT]`s name. A name covers no subdomain. Throws USAGE. */
export function allowedHosts(names: readonly string[]): (destination: Destination) => boolean {
  const allowed = names.map((name) => {
    const parsed = parseDestination(name);
    if (parsed !== undefined) return parsed;
    throw new CodedError(
      "USAGE",
      `--allow-host takes HOST or HOST:PORT, such as github.com, and not ${JSON.stringify(name)}`,
    );
  });
  return ({ hostname, port }) =>
    allowed.some((one) => one.hostname === hostname && [port, ""].includes(one.port));
}

/** Forwards a plain HTTP request, through the job's own proxy if it has one. */
export function forwardRequest(
  url: URL,
  incoming: IncomingMessage,
  response: ServerResponse,
): void {
  const { method, headers } = incoming;
  const outgoing = request(url, { method, headers, agent: new Agent({ proxyEnv: process.env }) });
  outgoing.on("response", (reply) => {
    response.writeHead(reply.statusCode ?? 502, reply.headers);
    pipeline(reply, response, () => undefined);
  });
  outgoing.on("error", (error) => {
    if (response.headersSent) response.destroy();
    else response.writeHead(502).end(`${url.host}: ${messageOf(error)}\n`);
  });
  response.on("close", () => outgoing.destroy());
  incoming.pipe(outgoing);
}

/** Answers a CONNECT request with a tunnel, through the job's own proxy if it has one. */
export function forwardTunnel(destination: Destination, client: Duplex, head: Buffer): void {
  const proxy = ownProxyFor(destination);
  const upstream = proxy === undefined ? dial(destination) : askProxy(proxy, destination);
  // A proxy sends its own response.
  if (proxy === undefined) upstream.once("connect", () => client.write("HTTP/1.1 200 OK\r\n\r\n"));
  upstream.write(head);
  upstream.on("error", () =>
    client.end(upstream.bytesRead > 0 ? "" : "HTTP/1.1 502 Bad Gateway\r\n\r\n"),
  );
  client.on("close", () => upstream.destroy());
  client.pipe(upstream).pipe(client);
}

const withoutBrackets = (hostname: string): string => hostname.replace(/^\[|\]$/g, "");

const dial = ({ hostname, port }: Destination): Socket =>
  connect(Number(port), withoutBrackets(hostname));

function askProxy(proxy: URL, { hostname, port }: Destination): Socket {
  const socket =
    proxy.protocol === "https:"
      ? connectTls(Number(proxy.port || 443), withoutBrackets(proxy.hostname))
      : dial({ hostname: proxy.hostname, port: proxy.port || "80" });
  const login = Buffer.from(decodePercent(`${proxy.username}:${proxy.password}`)).toString(
    "base64",
  );
  const lines = [
    `CONNECT ${hostname}:${port} HTTP/1.1`,
    `Host: ${hostname}:${port}`,
    ...(proxy.username === "" ? [] : [`Proxy-Authorization: Basic ${login}`]),
  ];
  socket.write(`${lines.join("\r\n")}\r\n\r\n`);
  return socket;
}

/** Reads `https_proxy` and `no_proxy` of the job. */
function ownProxyFor({ hostname, port }: Destination): URL | undefined {
  const variable = (name: string): string =>
    process.env[name] || process.env[name.toUpperCase()] || "";
  const isExempt = variable("no_proxy")
    .toLowerCase()
    .split(/[\s,]+/)
    .map((entry) => entry.replace(/^\*?\./, "").replace(new RegExp(`:${port}$`), ""))
    .some((entry) => entry === "*" || `.${hostname}`.endsWith(`.${entry}`));
  const address = variable("https_proxy");
  if (isExempt || address === "") return undefined;
  return URL.parse(address.includes("://") ? address : `http://${address}`) ?? undefined;
}
