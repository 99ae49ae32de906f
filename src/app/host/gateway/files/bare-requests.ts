import { type Server, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { keepAliveGraceMs } from "../limits/idle-connections.ts";
import {
  clientClosed,
  describeBareRequest,
  observers,
  type TrafficObserver,
} from "../traffic/observer.ts";
import type { DirectOutcome, DirectResponse } from "./direct-files.ts";
import { type PlainRequest, readPlainRequest } from "./plain-requests.ts";
import { httpDate } from "./preconditions.ts";

/** A complete response with status 200. */
export interface RawResponse {
  readonly bytes: Buffer;
  readonly bodyBytes: number;
}

/** Responses that need no framework. */
export interface FastResponses {
  /** Begins the response for a file that is not cached, if that needs no framework. Never throws. */
  directResponse(url: string, request: PlainRequest): DirectOutcome;
  /** Returns the complete response to a GET on a keep-alive connection, if one is cached. Never throws. */
  rawResponse(url: string): RawResponse | DirectResponse | undefined;
}

/**
 * A complete GET in its plainest spelling: a small part of what Node's parser accepts, and shorter than
 * `httpHeaderBytesMax`. Whatever it does not match goes to that parser.
 */
const plainGet =
  /GET (\/[!-~]{0,2048}) HTTP\/1\.1\r\n((?:[A-Za-z-]{1,32}: [ -~]{0,512}\r\n){1,16})\r\n/y;
/** Up to this size, copying a body behind its headers costs less than writing both. */
const copiedBytesMax = 3072;
/** A new connection that sends nothing for this long is handed to Node and its timeouts, milliseconds. */
const firstRequestTimeoutMs = 1000;

/**
 * The fast path: sends small files on the raw socket, at half their cost in Node's HTTP server. The first request
 * of another kind hands the connection to that server permanently (`docs/decisions/54-bare-requests.md`).
 */
export function serveBareRequests(framework: FastifyInstance, cache: FastResponses): void {
  const { server } = framework;
  const listeners = server.listeners("connection");
  const bare = new Set<Socket>();
  const observer = observers.get(server);
  let isClosing = false;
  const handOver = (socket: Socket): void => {
    for (const listener of listeners) listener.call(server, socket);
  };
  server.removeAllListeners("connection");
  server.on("connection", (socket: Socket) => {
    if (isClosing) handOver(socket);
    else new BareConnection(socket, { server, cache, bare, handOver, observer }).begin();
  });
  // Node closes only the connections that it was given.
  framework.addHook("preClose", async () => {
    isClosing = true;
    for (const socket of bare) socket.destroy();
  });
}

/** Returns the status line and headers of a response, with the fields that Node would add to `headers`. */
export function responseHead(server: Server, status: number, headers: readonly string[]): string {
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`;
  for (let i = 0; i < headers.length; i += 2) head += `${headers[i]}: ${headers[i + 1]}\r\n`;
  const date = httpDate(Date.now());
  const timeoutS = Math.floor(server.keepAliveTimeout / 1000);
  return `${head}Date: ${date}\r\nConnection: keep-alive\r\nKeep-Alive: timeout=${timeoutS}\r\n\r\n`;
}

interface ConnectionDeps {
  readonly server: Server;
  readonly cache: FastResponses;
  /** The connections that Node's server does not own. Bound: `httpConnectionsMax` open connections. */
  readonly bare: Set<Socket>;
  readonly handOver: (socket: Socket) => void;
  readonly observer: TrafficObserver | undefined;
}

/**
 * A connection on which all requests so far had fast responses. It buffers no partial request, and one response at
 * most.
 */
class BareConnection {
  readonly #socket: Socket;
  readonly #deps: ConnectionDeps;
  /** For the access log. A closed socket has no address. */
  readonly #peer: string | undefined;
  /** The header fields of the last request served, if any. A client nearly always sends the same ones again. */
  #fields: string | undefined;
  /** What `#fields` says. */
  #request: PlainRequest | undefined;
  /** Set while the body of a response is read. Further requests then wait in the socket. */
  #isReading = false;

  readonly #listeners = Object.entries({
    data: (chunk: Buffer) => this.#onData(chunk),
    timeout: () => this.#onTimeout(),
    end: () => this.#isReading || this.#socket.end(),
    error: () => this.#socket.destroy(),
    close: () => this.#deps.bare.delete(this.#socket),
  });

  constructor(socket: Socket, deps: ConnectionDeps) {
    this.#socket = socket;
    this.#deps = deps;
    this.#peer = deps.observer?.log && socket.remoteAddress;
  }

  begin(): void {
    this.#deps.bare.add(this.#socket);
    for (const [event, listener] of this.#listeners) this.#socket.on(event, listener);
    this.#socket.setTimeout(firstRequestTimeoutMs);
  }

  #onData(chunk: Buffer): void {
    const text = chunk.toString("latin1", 0, limits.httpHeaderBytesMax);
    let offset = 0;
    for (let i = 0; i < limits.httpPipelinedMax && offset < text.length && !this.#isReading; i++) {
      plainGet.lastIndex = offset;
      const match = plainGet.exec(text);
      if (match === null || !this.#respond(match)) break;
      offset += match[0].length;
    }
    if (offset === chunk.length) return;
    if (this.#isReading) this.#socket.pause().unshift(chunk.subarray(offset));
    else this.#handOver(chunk.subarray(offset));
  }

  #respond([text, url = "", fields = ""]: RegExpExecArray): boolean {
    const { cache } = this.#deps;
    // Node's server handles backpressure from a client that does not read.
    if (this.#socket.writableLength > 0) return false;
    const request = fields === this.#fields ? this.#request : readFields(fields);
    if (request === undefined) return false;
    const cached = request.isUnconditional ? cache.rawResponse(url) : undefined;
    // A cache may keep the URL, and a substring would keep all the text that was read with it.
    const response = cached ?? cache.directResponse(Buffer.from(url).toString(), request);
    if (response === undefined || "readInto" in response) return false;
    if (this.#fields === undefined) this.#keepAlive();
    [this.#fields, this.#request] = [fields, request];
    if (response instanceof Promise) void this.#sendLater(response, text, url);
    else if ("status" in response) this.#send(response, url);
    else {
      this.#socket.write(response.bytes);
      this.#report(url, 200, response.bodyBytes);
    }
    return true;
  }

  #report(url: string, status: number, bytes: number): void {
    const { observer } = this.#deps;
    observer?.count?.(url, status, bytes);
    observer?.log?.(describeBareRequest(this.#peer, url, this.#fields ?? ""), status, bytes);
  }

  #send({ status, headers, body, proxied }: DirectResponse, url: string): void {
    const socket = this.#socket;
    const head = responseHead(this.#deps.server, status, headers);
    if (body === undefined) socket.write(head, "latin1");
    else if (body.length <= copiedBytesMax) socket.write(joined(head, body));
    else {
      socket.cork();
      socket.write(head, "latin1");
      socket.write(body);
      socket.uncork();
    }
    this.#report(url, proxied?.status ?? status, proxied?.bytes ?? body?.length ?? 0);
  }

  async #sendLater(outcome: DirectOutcome, request: string, url: string): Promise<void> {
    const socket = this.#socket;
    this.#isReading = true;
    const response = await outcome;
    this.#isReading = false;
    if (socket.destroyed) return this.#report(url, clientClosed, 0);
    if (response !== undefined) this.#send(response, url);
    if (socket.readableEnded) return void socket.end();
    socket.resume();
    if (response === undefined) this.#handOver(Buffer.from(request, "latin1"));
  }

  #onTimeout(): void {
    const socket = this.#socket;
    const { server } = this.#deps;
    if (this.#fields === undefined) return this.#handOver();
    if (this.#isReading) return this.#keepAlive();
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
    // Node's server reads below the stream, so what waited there must reach it first.
    const unserved = rest === undefined ? [] : [rest];
    while (socket.readableLength > 0) unserved.push(socket.read() as Buffer);
    // Requests the next chunk now. The stream would otherwise do that later, and undo a pause by the server.
    socket.read(0);
    this.#deps.handOver(socket);
    if (unserved.length > 0) socket.unshift(Buffer.concat(unserved));
  }
}

function readFields(fields: string): PlainRequest | undefined {
  if (/^connection: (?!keep-alive\r)/im.test(fields)) return undefined;
  return readPlainRequest(
    [...fields.matchAll(/([^:]+): (.*)\r\n/g)].flatMap((line) => line.slice(1)),
  );
}

function joined(head: string, body: Buffer): Buffer {
  const bytes = Buffer.allocUnsafe(head.length + body.length);
  bytes.write(head, "latin1");
  bytes.set(body, head.length);
  return bytes;
}
