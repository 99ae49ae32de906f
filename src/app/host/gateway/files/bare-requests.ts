import type { Server } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance } from "fastify";
import { limits } from "../../../../core/base/index.ts";

/** Answers that are ready to be sent. */
export interface ReadyAnswers {
  /** Whether a request with these fields, names and values in turn, gets such an answer. */
  isOrdinary(fields: readonly string[]): boolean;
  /** Returns the whole answer to a GET on a connection that stays open, if there is one. Never throws. */
  wireOf(url: string): Buffer | undefined;
}

/**
 * A complete GET in its plainest spelling: a small part of what Node's parser accepts, and shorter than
 * `httpHeaderBytesMax`. Whatever it does not match goes to that parser.
 */
const plainGet =
  /GET (\/[!-~]{0,2048}) HTTP\/1\.1\r\n((?:[A-Za-z-]{1,32}: [ -~]{0,512}\r\n){1,16})\r\n/y;
/** A connection that begins with so much silence is left to Node and its time-outs, milliseconds. */
const firstMs = 1000;
/** An idle connection stays open so much longer than it announced, as Node's do. Milliseconds. */
const graceMs = 1000;

/**
 * Sends ready answers on the bare socket, for half of what they cost in Node's HTTP server. The first request of another
 * kind gives the connection to that server for good (`docs/decisions/54-bare-requests.md`).
 */
export function answerBareRequests(framework: FastifyInstance, ready: ReadyAnswers): void {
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
    else new BareConnection(socket, { server, ready, bare, handOver }).begin();
  });
  // Node closes only the connections that it was given.
  framework.addHook("preClose", async () => {
    isClosing = true;
    for (const socket of bare) socket.destroy();
  });
}

/** Returns the head of a ready answer, with the fields that Node would add to `headers`. */
export function headOf(server: Server, headers: readonly string[], date: string): Buffer {
  const keepAlive = `timeout=${Math.floor(server.keepAliveTimeout / 1000)}`;
  const fields = [...headers, "Date", date, "Connection", "keep-alive", "Keep-Alive", keepAlive];
  const lines = fields.map((text, i) => (i % 2 === 0 ? `${text}: ` : `${text}\r\n`));
  return Buffer.from(`HTTP/1.1 200 OK\r\n${lines.join("")}\r\n`, "latin1");
}

interface Parts {
  readonly server: Server;
  readonly ready: ReadyAnswers;
  /** The connections that Node's server does not have. Bound: open connections: `httpConnectionsMax`. */
  readonly bare: Set<Socket>;
  readonly handOver: (socket: Socket) => void;
}

/** A connection on which all requests so far had ready answers. It holds no part of a request, and one answer at most. */
class BareConnection {
  readonly #socket: Socket;
  readonly #parts: Parts;
  /** The fields of the last request that was answered, if there is one. A client nearly always sends the same again. */
  #fields: string | undefined;

  readonly #listeners = Object.entries({
    data: (chunk: Buffer) => this.#onData(chunk),
    timeout: () => this.#onTimeout(),
    end: () => this.#socket.end(),
    error: () => this.#socket.destroy(),
    close: () => this.#parts.bare.delete(this.#socket),
  });

  constructor(socket: Socket, parts: Parts) {
    this.#socket = socket;
    this.#parts = parts;
  }

  begin(): void {
    this.#parts.bare.add(this.#socket);
    for (const [event, listener] of this.#listeners) this.#socket.on(event, listener);
    this.#socket.setTimeout(firstMs);
  }

  #onData(chunk: Buffer): void {
    const text = chunk.toString("latin1", 0, limits.httpHeaderBytesMax);
    let at = 0;
    for (let i = 0; i < limits.httpPipelinedMax && at < text.length; i++) {
      plainGet.lastIndex = at;
      const [request = "", url = "", fields = ""] = plainGet.exec(text) ?? [];
      if (request === "" || !this.#answer(url, fields)) break;
      at += request.length;
    }
    if (at < chunk.length) this.#leave(chunk.subarray(at));
  }

  #answer(url: string, fields: string): boolean {
    const { ready } = this.#parts;
    // Node's server knows how to wait for a client that does not read.
    if (this.#socket.writableLength > 0) return false;
    const wire = ready.wireOf(url);
    if (wire === undefined || (fields !== this.#fields && !this.#areOrdinary(fields))) return false;
    if (this.#fields === undefined) this.#keepAlive();
    this.#fields = fields;
    this.#socket.write(wire);
    return true;
  }

  #areOrdinary(fields: string): boolean {
    const pairs = [...fields.matchAll(/([^:]+): (.*)\r\n/g)].flatMap((line) => line.slice(1));
    const staysOpen = !/^connection: (?!keep-alive\r)/im.test(fields);
    return staysOpen && this.#parts.ready.isOrdinary(pairs);
  }

  #onTimeout(): void {
    const [socket, { server }] = [this.#socket, this.#parts];
    if (this.#fields === undefined) return this.#leave();
    if (socket.writableLength === 0 || socket.timeout === server.timeout)
      return void socket.destroy();
    // A slow client has as much time as in Node's server, until it has taken its answer.
    socket.setTimeout(server.timeout);
    socket.write("", () => this.#keepAlive());
  }

  #keepAlive(): void {
    const { server, bare } = this.#parts;
    if (bare.has(this.#socket)) this.#socket.setTimeout(server.keepAliveTimeout + graceMs);
  }

  /** Gives the connection to Node's server, with the bytes that were not answered. */
  #leave(rest?: Buffer): void {
    const socket = this.#socket;
    for (const [event, listener] of this.#listeners) socket.off(event, listener);
    this.#parts.bare.delete(socket);
    socket.setTimeout(0);
    // Asks for the next chunk now. The stream would do that later, and so undo a pause of the server.
    socket.read(0);
    this.#parts.handOver(socket);
    if (rest !== undefined) socket.unshift(rest);
  }
}
