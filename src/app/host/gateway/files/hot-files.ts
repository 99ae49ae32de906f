import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import type { FastifyInstance } from "fastify";
import { LRUCache } from "lru-cache";
import { BoundedSet, type Digest } from "../../../../core/base/index.ts";
import { apiPrefix } from "../../../shared/api/index.ts";
import { hasSpareTime } from "../limits/fair-share.ts";
import { sentByProxy } from "../traffic/observer.ts";
import {
  type FastResponses,
  type RawResponse,
  responseHead,
  serveBareRequests,
} from "./bare-requests.ts";
import type { DirectOutcome } from "./direct-files.ts";
import { DirectFiles, type DirectResponse } from "./direct-files.ts";
import { type PlainRequest, readPlainRequest } from "./plain-requests.ts";
import { sendDirectly } from "./stream-response.ts";
import type { TreeExchange, TreeHost } from "./tree-host.ts";
import { isWithheldAnywhere } from "./withheld.ts";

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
  wire?: RawResponse & { readonly second: number };
}

/** Only a body of up to `joined` bytes is copied behind its headers, which change every second. */
const bytesMax = { all: 16 * 1024 * 1024, each: 64 * 1024, joined: 16 * 1024 };
/** Memory overhead of a response, besides its body and its URL. */
const entryBytes = 2048;

/** The number of files that are remembered until their second request. */
const requestedOnceMax = 4096;

/**
 * Serves plain requests for files before Fastify sees them: frequently requested small files from a cache, and others
 * by {@link DirectFiles}.
 */
export class HotFiles implements FastResponses {
  readonly #responses = new LRUCache<string, CachedResponse>({
    maxSize: bytesMax.all,
    maxEntrySize: bytesMax.each + entryBytes,
    sizeCalculation: ({ body }, url) => body.length + url.length + entryBytes,
  });
  readonly #requestedOnce = new BoundedSet<Digest>(requestedOnceMax, "all");
  readonly #framework: FastifyInstance;
  readonly #currentHost: () => TreeHost;
  /** The host that produced the cached responses. Each epoch has a new one. */
  #host: TreeHost | undefined;
  #direct: DirectFiles | undefined;

  constructor(framework: FastifyInstance, currentHost: () => TreeHost) {
    const { server } = framework;
    this.#framework = framework;
    this.#currentHost = currentHost;
    const listeners = server.listeners("request") as RequestListener[];
    server.removeAllListeners("request");
    server.on("request", (request, response) => {
      const passOn = (): void => {
        for (const listener of listeners) listener.call(server, request, response);
      };
      if (!this.#tryServe(request, response, passOn)) passOn();
    });
    serveBareRequests(framework, this);
  }

  /** Serves a request that Node's server parsed. Calls `passOn` later if the content cannot be read. */
  #tryServe(
    { method, url = "", rawHeaders }: IncomingMessage,
    response: ServerResponse,
    passOn: () => void,
  ): boolean {
    const request =
      method === "GET" && !url.startsWith(apiPrefix) ? readPlainRequest(rawHeaders) : undefined;
    if (request === undefined) return false;
    const cached = request.isUnconditional ? this.#find(url) : undefined;
    if (cached !== undefined) {
      response.writeHead(200, cached.headers).end(cached.body);
      return true;
    }
    const direct = this.directResponse(url, request);
    if (direct === undefined) return false;
    const send = (ready: DirectResponse | undefined): void => {
      if (ready === undefined) return passOn();
      if (ready.proxied !== undefined) sentByProxy.set(response, ready.proxied);
      response.writeHead(ready.status, ready.headers).end(ready.body);
    };
    if (direct instanceof Promise) {
      void direct.then(send);
    } else if (direct.readInto !== undefined) {
      void sendDirectly(response, direct, direct.readInto).then((isSent) => isSent || passOn());
    } else send(direct);
    return true;
  }

  directResponse(url: string, request: PlainRequest): DirectOutcome {
    try {
      const host = this.#useCurrentHost();
      // On a busy host, the framework queues the requests of each client.
      if (!hasSpareTime(this.#framework)) return undefined;
      const response = this.#direct?.respond(url, request);
      const remember = this.#writerFor(host, url);
      const onReady = (ready: DirectResponse | undefined): DirectResponse | undefined => {
        if (ready?.status !== 200 || ready.body === undefined) return ready;
        if (this.#requestedOnce.has(ready.digest))
          remember(ready.digest, ready.headers, ready.body);
        else this.#requestedOnce.add(ready.digest);
        return ready;
      };
      return response instanceof Promise ? response.then(onReady) : onReady(response);
    } catch {
      // Fastify will hit the same error, and report it to the client.
      return undefined;
    }
  }

  rawResponse(url: string): RawResponse | DirectResponse | undefined {
    const cached = this.#find(url);
    if (cached !== undefined && cached.body.length > bytesMax.joined)
      return { status: 200, headers: cached.headers, digest: cached.digest, body: cached.body };
    const second = Math.floor(Date.now() / 1000);
    if (cached === undefined || cached.wire?.second === second) return cached?.wire;
    // Use a new buffer, since the old one may still be in transit to a slow client.
    const head = Buffer.from(responseHead(this.#framework.server, 200, cached.headers), "latin1");
    const bytes = Buffer.allocUnsafeSlow(head.length + cached.body.length);
    bytes.set(head);
    bytes.set(cached.body, head.length);
    cached.body = bytes.subarray(head.length);
    cached.wire = { second, bytes, bodyBytes: cached.body.length };
    return cached.wire;
  }

  /** Returns a callback that caches the pending response for a whole file once its bytes are read. */
  cacheWriter(
    { host, request, reply }: TreeExchange & { readonly host: TreeHost },
    digest: Digest,
  ): (body: Buffer) => void {
    const { url = "", rawHeaders } = request.raw;
    const remember = this.#writerFor(host, url);
    return (body) => {
      // A proxy must check for a newer state on every request.
      if (host.fetchNode !== undefined || url.includes("?")) return;
      if (readPlainRequest(rawHeaders)?.isUnconditional !== true) return;
      const fields = Object.entries(reply.getHeaders());
      remember(
        digest,
        fields.flatMap(([name, value]) => [name, String(value)]),
        body,
      );
    };
  }

  /** Returns a function that caches a response which depends on the present height and mirrors. */
  #writerFor(
    host: TreeHost,
    url: string,
  ): (digest: Digest, headers: string[], body: Buffer) => void {
    const dependencies = { height: host.servedHeight, mirrors: host.healthyMirrors?.() };
    return (digest, headers, body) => {
      if (host === this.#host) this.#responses.set(url, { ...dependencies, digest, headers, body });
    };
  }

  #useCurrentHost(): TreeHost {
    const host = this.#currentHost();
    if (host === this.#host) return host;
    this.#responses.clear();
    this.#direct = new DirectFiles(host);
    this.#host = host;
    return host;
  }

  /** Returns the cached response for a URL, if Fastify would still send the same one. */
  #find(url: string): CachedResponse | undefined {
    try {
      const host = this.#useCurrentHost();
      const cached = this.#responses.get(url);
      if (cached === undefined) return undefined;
      const isCurrent =
        cached.height === host.servedHeight && cached.mirrors === host.healthyMirrors?.();
      if (isCurrent && host.blobs.has(cached.digest) && !isWithheldAnywhere(host, cached.digest))
        return cached;
      this.#responses.delete(url);
    } catch {
      // Fastify will hit the same error, and report it to the client.
    }
    return undefined;
  }
}
