import type { RequestListener, Server } from "node:http";
import type { FastifyInstance } from "fastify";
import { LRUCache } from "lru-cache";
import type { Digest } from "../../../../core/base/index.ts";
import { type CachedResponses, encodeResponseHead, serveBareRequests } from "./bare-requests.ts";
import type { TreeExchange, TreeHost } from "./tree-host.ts";

/** A response as it was sent, and what it depends on. */
interface CachedResponse {
  readonly height: number;
  readonly mirrors: readonly string[] | undefined;
  readonly digest: Digest;
  /** Names and values, alternating. */
  readonly headers: string[];
  /** A view of `wire` once that exists, so that the content is in memory only once. */
  body: Buffer;
  /** Headers and body, valid for the second in their `Date` header. */
  wire?: { readonly second: number; readonly bytes: Buffer };
}

const bytesMax = { all: 16 * 1024 * 1024, each: 64 * 1024 };
/** Memory overhead of a response, besides its body and its URL. */
const entryBytes = 2048;

/**
 * Request headers on which the response for a file does not depend, unless the client accepts JSON. Bound: eleven
 * constant names.
 */
const ignorableHeaders: ReadonlySet<string> = new Set([
  "accept",
  "accept-encoding",
  "accept-language",
  "cache-control",
  "connection",
  "host",
  "pragma",
  "user-agent",
  "x-forwarded-for",
  "x-forwarded-proto",
  "x-real-ip",
]);

function isCacheable(fields: readonly string[]): boolean {
  let hosts = 0;
  for (let i = 0; i < fields.length; i += 2) {
    const name = fields[i]?.toLowerCase() ?? "";
    if (
      !ignorableHeaders.has(name) ||
      (name === "accept" && fields[i + 1]?.includes("json") === true)
    )
      return false;
    if (name === "host") hosts++;
  }
  return hosts === 1;
}

/** Caches the responses for small, frequently requested files, and serves them before Fastify sees the request. */
export class HotFiles implements CachedResponses {
  readonly isCacheable = isCacheable;
  readonly #responses = new LRUCache<string, CachedResponse>({
    maxSize: bytesMax.all,
    maxEntrySize: bytesMax.each + entryBytes,
    sizeCalculation: ({ body }, url) => body.length + url.length + entryBytes,
  });
  readonly #server: Server;
  readonly #currentHost: () => TreeHost;
  /** The host that produced the cached responses. Each epoch has a new one. */
  #host: TreeHost | undefined;

  constructor(framework: FastifyInstance, currentHost: () => TreeHost) {
    const { server } = framework;
    this.#server = server;
    this.#currentHost = currentHost;
    const listeners = server.listeners("request") as RequestListener[];
    server.removeAllListeners("request");
    server.on("request", (request, response) => {
      const { method, url = "", rawHeaders } = request;
      const cached = this.#find(url);
      // A response without a socket is queued behind an earlier one on its connection. The Fastify hooks count those.
      const isHit = cached !== undefined && method === "GET" && response.socket !== null;
      if (isHit && isCacheable(rawHeaders))
        response.writeHead(200, cached.headers).end(cached.body);
      else for (const listener of listeners) listener.call(server, request, response);
    });
    serveBareRequests(framework, this);
  }

  rawResponse(url: string): Buffer | undefined {
    const cached = this.#find(url);
    const second = Math.floor(Date.now() / 1000);
    if (cached === undefined || cached.wire?.second === second) return cached?.wire?.bytes;
    // Use a new buffer, since the old one may still be in transit to a slow client.
    const head = encodeResponseHead(
      this.#server,
      cached.headers,
      new Date(1000 * second).toUTCString(),
    );
    const bytes = Buffer.allocUnsafeSlow(head.length + cached.body.length);
    bytes.set(head);
    bytes.set(cached.body, head.length);
    cached.body = bytes.subarray(head.length);
    cached.wire = { second, bytes };
    return bytes;
  }

  /** Returns a callback that caches the pending response for a whole file once its bytes are read. */
  cacheWriter(
    { host, request, reply }: TreeExchange & { readonly host: TreeHost },
    digest: Digest,
  ): (body: Buffer) => void {
    const dependencies = { height: host.servedHeight, mirrors: host.healthyMirrors?.(), digest };
    return (body) => {
      const { url = "", rawHeaders } = request.raw;
      // A proxy must check for a newer state on every request.
      if (host !== this.#host || host.fetchNode !== undefined || url.includes("?")) return;
      if (!isCacheable(rawHeaders)) return;
      const fields = Object.entries(reply.getHeaders());
      const headers = fields.flatMap(([name, value]) => [name, String(value)]);
      this.#responses.set(url, { ...dependencies, headers, body });
    };
  }

  /** Returns the cached response for a URL, if Fastify would still send the same one. */
  #find(url: string): CachedResponse | undefined {
    try {
      const host = this.#currentHost();
      if (host !== this.#host) this.#responses.clear();
      this.#host = host;
      const cached = this.#responses.get(url);
      if (cached === undefined) return undefined;
      const isCurrent =
        cached.height === host.servedHeight && cached.mirrors === host.healthyMirrors?.();
      if (isCurrent && host.blobs.has(cached.digest)) return cached;
      this.#responses.delete(url);
    } catch {
      // Fastify will hit the same error, and report it to the client.
    }
    return undefined;
  }
}
