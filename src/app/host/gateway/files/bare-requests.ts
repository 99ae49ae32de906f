import type { Server } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { keepAliveGraceMs } from "../limits/idle-connections.ts";

/** Cached responses that are ready to be written to a socket. */
export interface CachedResponses {
  /** Whether a request with these header fields (names and values alternating) may get a cached response. */
  isCacheable(fields: readonly string[]): boolean;
  /** Returns the complete response to a GET on a keep-alive connection, if one is cached. Never throws. */
  rawResponse(url: string): Buffer | undefined;
}

/**
 * A complete GET in its plainest spelling: a small part of what Node's parser accepts, and shorter than
 * `httpHeaderBytesMax`. Whatever it does not match goes to that parser.
 */
const plainGet =
  /GET (\/[!-~]{0,2048}) HTTP\/1\.1\r\n((?:[A-Za-z-]{1,32}: [ -~]{0,512}\r\n){1,16})\r\n/y;
/** A new connection that sends nothing for this long is handed to Node and its timeouts, milliseconds. */
const firstRequestTimeoutMs = 1000;

/**
 * The fast path: sends cached responses on the raw socket, at half their cost in Node's HTTP server. The first request
 * of another kind hands the connection to that server permanently (`docs/decisions/54-bare-requests.md`).
 */
export function serveBareRequests(framework: FastifyInstance, cache: CachedResponses): void {
  const { server } = framework;
  const listeners = server.listeners("connection");
  const bare = new Set<Socket>();
  let isClosing = false;
  const handOver = (socket: Socket): void => {
    for (const listener of listeners) listener.call(server, socket);
  };
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) => {
    if (isClosing) handOver(socket);
    else new BareConnection(socket, { server, cache, bare, handOver }).begin();
  });
  // Node closes only the connections that it was given.
  framework.addHook("preClose", async () => {
    isClosing = true;
    for (const socket of bare) socket.destroy();
  });
}

/** Returns the status line and headers of a cached response, with the fields that Node would add to `headers`. */
export function encodeResponseHead(
  server: Server,
  headers: readonly string[],
  date: string,
): Buffer {
  const keepAlive = `timeout=${Math.floor(server.keepAliveTimeout / 1000)}`;
  const fields = [...headers, "Date", date, "Connection", "keep-alive", "Keep-Alive", keepAlive];
  const lines = fields.map((text, i) => (i % 2 === 0 ? `${text}: ` : `${text}\r\n`));
  return Buffer.from(`HTTP/1.1 200 OK\r\n${lines.join("")}\r\n`, "latin1");
}

interface ConnectionDeps {
  readonly server: Server;
  readonly cache: CachedResponses;
  /** The connections that Node's server does not own. Bound: `httpConnectionsMax` open connections. */
  readonly bare: Set<Socket>;
  readonly handOver: (socket: Socket) => void;
}

/**
 * A connection on which all requests so far had cached responses. It buffers no partial request, and one response at
 * most.
 */
class BareConnection {
  readonly #socket: Socket;
  readonly #deps: ConnectionDeps;
  /** The header fields of the last request served, if any. A client nearly always sends the same ones again. */
  #fields: string | undefined;

  readonly #listeners = Object.entries({
    data: (chunk: Buffer) => this.#onData(chunk),
    timeout: () => this.#onTimeout(),
    end: () => this.#socket.end(),
    error: () => this.#socket.destroy(),
    close: () => this.#deps.bare.delete(this.#socket),
  });

  constructor(socket: Socket, deps: ConnectionDeps) {
    this.#socket = socket;
    this.#deps = deps;
  }

  begin(): void {
    this.#deps.bare.add(this.#socket);
    for (const [event, listener] of this.#listeners) this.#socket.on(event, listener);
    this.#socket.setTimeout(firstRequestTimeoutMs);
  }

  #onData(chunk: Buffer): void {
    const text = chunk.toString("latin1", 0, limits.httpHeaderBytesMax);
    let offset = 0;
    for (let i = 0; i < limits.httpPipelinedMax && offset < text.length; i++) {
      plainGet.lastIndex = offset;
      const [request = "", url = "", fields = ""] = plainGet.exec(text) ?? [];
      if (request === "" || !this.#respond(url, fields)) break;
      offset += request.length;
    }
    if (offset < chunk.length) this.#handOver(chunk.subarray(offset));
  }

  #respond(url: string, fields: string): boolean {
    const { cache } = this.#deps;
    // Node's server handles backpressure from a client that does not read.
    if (this.#socket.writableLength > 0) return false;
    const wire = cache.rawResponse(url);
    if (wire === undefined || (fields !== this.#fields && !this.#isCacheable(fields))) return false;
    if (this.#fields === undefined) this.#keepAlive();
    this.#fields = fields;
    this.#socket.write(wire);
    return true;
  }

  #isCacheable(fields: string): boolean {
    const pairs = [...fields.matchAll(/([^:]+): (.*)\r\n/g)].flatMap((line) => line.slice(1));
    const staysOpen = !/^connection: (?!keep-alive\r)/im.test(fields);
    return staysOpen && this.#deps.cache.isCacheable(pairs);
  }

  #onTimeout(): void {
    const [socket, { server }] = [this.#socket, this.#deps];
    if (this.#fields === undefined) return this.#handOver();
    if (socket.writableLength === 0 || socket.timeout === server.timeout)
      return void socket.destroy();
    // A slow client gets as much time as in Node's server, until it has read its response.
    socket.setTimeout(server.timeout);
    socket.write("", () => this.#keepAlive());
  }

  #keepAlive(): void {
    const { server, bare } = this.#deps;
    if (bare.has(this.#socket)) this.#socket.setTimeout(server.keepAliveTimeout + keepAliveGraceMs);
  }

  /** Hands the connection to Node's server, with the bytes of the requests that were not served. */
  #handOver(rest?: Buffer): void {
    const socket = this.#socket;
    for (const [event, listener] of this.#listeners) socket.off(event, listener);
    this.#deps.bare.delete(socket);
    socket.setTimeout(0);
    // Requests the next chunk now. The stream would otherwise do that later, and undo a pause by the server.
    socket.read(0);
    this.#deps.handOver(socket);
    if (rest !== undefined) socket.unshift(rest);
  }
}
