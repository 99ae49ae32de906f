import type { Server, Socket } from "node:net";
import { originOf } from "../../../../io/dial/index.ts";

/** Connections that a writer may open to a full server: a visit with its pieces, and some transfers of content. */
const reservedPerWriter = 16;

/** Where the other writers connect from. They catch up over HTTP, so a flood of that port must not lock them out. */
export class WriterOrigins {
  /** Index of a writer → the origin of its last authenticated link. Bound: `committeeWritersMax`. */
  readonly #origins = new Map<number, string>();

  get size(): number {
    return this.#origins.size;
  }

  set(writer: number, ip: string): void {
    this.#origins.set(writer, originOf(ip));
  }

  /** The number of writers at an origin. */
  countAt(origin: string): number {
    return [...this.#origins.values()].filter((other) => other === origin).length;
  }
}

/** The writers that this process has had a link to. */
export const writerOrigins: WriterOrigins = new WriterOrigins();

/**
 * Keeps some of a server's `maxConnections` free for each writer. A connection of anybody else is closed at once if only
 * those are left.
 */
export function reserveConnections(server: Server, writers: WriterOrigins = writerOrigins): void {
  let shared = 0;
  /** Origin → the reserved connections that it uses. Bound: `reservedPerWriter` for each writer. */
  const reserved = new Map<string, Set<Socket>>();
  server.on("connection", (socket: Socket) => {
    if (shared < server.maxConnections - reservedPerWriter * writers.size) {
      shared++;
      return void socket.once("close", () => shared--);
    }
    const origin = originOf(socket.remoteAddress ?? "");
    const sockets = reserved.get(origin) ?? new Set();
    if (sockets.size >= reservedPerWriter * writers.countAt(origin)) return void socket.destroy();
    reserved.set(origin, sockets.add(socket));
    socket.once("close", () => {
      sockets.delete(socket);
      if (sockets.size === 0) reserved.delete(origin);
    });
  });
}
