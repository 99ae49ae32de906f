import type { Socket } from "node:net";
import { originOf } from "../../../../io/dial/index.ts";

/** The requests of one address. */
interface Share {
  bytes: number;
  readonly bySocket: Map<Socket, number>;
}

/** Memory that connections share. While they exceed it, the heaviest connection of the heaviest address is closed. */
export class ConnectionBudget {
  readonly #bytesMax: number;
  /** Bound: `httpConnectionsMax` connections in all. */
  readonly #shares = new Map<string, Share>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns a function that sets how much one request of a connection holds. */
  account(socket: Socket): (bytes: number) => void {
    const share = this.#shareOf(socket);
    let chargedBytes = 0;
    return (bytes) => {
      this.#charge(share, socket, bytes - chargedBytes);
      chargedBytes = bytes;
      while (this.#bytes > this.#bytesMax) this.#closeHeaviest();
    };
  }

  #shareOf(socket: Socket): Share {
    const origin = originOf(socket.remoteAddress ?? "");
    const share = this.#shares.get(origin) ?? { bytes: 0, bySocket: new Map<Socket, number>() };
    this.#shares.set(origin, share);
    if (!share.bySocket.has(socket)) {
      share.bySocket.set(socket, 0);
      socket.once("close", () => this.#forget(origin, socket));
    }
    return share;
  }

  #charge(share: Share, socket: Socket, bytes: number): void {
    const before = share.bySocket.get(socket);
    if (before === undefined) return;
    share.bySocket.set(socket, before + bytes);
    share.bytes += bytes;
    this.#bytes += bytes;
  }

  #forget(origin: string, socket: Socket): void {
    const share = this.#shares.get(origin);
    if (share === undefined) return;
    this.#charge(share, socket, -(share.bySocket.get(socket) ?? 0));
    share.bySocket.delete(socket);
    if (share.bySocket.size === 0) this.#shares.delete(origin);
  }

  #closeHeaviest(): void {
    const [origin, share] = [...this.#shares].reduce((a, b) => (b[1].bytes > a[1].bytes ? b : a));
    const [socket] = [...share.bySocket].reduce((a, b) => (b[1] > a[1] ? b : a));
    this.#forget(origin, socket);
    socket.destroy();
  }
}
