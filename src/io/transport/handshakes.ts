import type { Socket } from "node:net";
import type { Author } from "../../core/base/index.ts";
import { originOf } from "../dial/index.ts";

/** Time within which a connection must be authenticated, milliseconds. */
export const handshakeMs = 5000;
/** Most unauthenticated connections at a time. */
const unauthenticatedMax = 64;

/** Identifies a connection. One remote port can be connected to several addresses of this host. */
const endsOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;

/** The incoming connections that are not authenticated yet. Outsiders evict their own, and not those of writers. */
export class Handshakes {
  /** Socket → its origin, oldest first. Bound: `unauthenticatedMax`, each for `handshakeMs`. */
  readonly #sockets = new Map<Socket, string>();
  /** The origin of each writer's last link. Bound: one per writer. */
  readonly #known = new Map<Author, string>();

  add(socket: Socket): void {
    this.#sockets.set(socket, originOf(socket.remoteAddress ?? ""));
    const timer = setTimeout(() => this.#evict(socket), handshakeMs).unref();
    socket.once("close", () => {
      clearTimeout(timer);
      this.#sockets.delete(socket);
    });
    if (this.#sockets.size > unauthenticatedMax) this.#evictBusiest();
  }

  /** Ends the handshake of the connection that a TLS socket wraps. */
  onAuthenticated(socket: Socket, peer: Author): void {
    this.#known.set(peer, originOf(socket.remoteAddress ?? ""));
    for (const raw of this.#sockets.keys())
      if (endsOf(raw) === endsOf(socket)) this.#sockets.delete(raw);
  }

  close(): void {
    for (const socket of this.#sockets.keys()) this.#evict(socket);
  }

  /** Evicts the oldest socket of the origin with the most. One socket does not count for each writer that is known there. */
  #evictBusiest(): void {
    const counts = new Map<string, number>();
    const countOf = (origin: string): number => counts.get(origin) ?? 0;
    for (const origin of this.#sockets.values()) counts.set(origin, countOf(origin) + 1);
    for (const origin of this.#known.values()) counts.set(origin, countOf(origin) - 1);
    const [socket] = [...this.#sockets].reduce((a, b) => (countOf(b[1]) > countOf(a[1]) ? b : a));
    this.#evict(socket);
  }

  #evict(socket: Socket): void {
    if (this.#sockets.delete(socket)) socket.destroy();
  }
}
