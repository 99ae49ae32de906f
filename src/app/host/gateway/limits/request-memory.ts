import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { limits } from "../../../../core/base/index.ts";
import { originOf } from "../../../../io/dial/index.ts";

/** The memory of Node's objects, besides the text or bytes in them. */
const overheadBytes = { request: 3072, field: 64, chunk: 512 };
const streamedType = /^application\/vnd\.smalti\.stream\s*(;|$)/i;

function weightOf(fields: readonly string[]): number {
  return fields.reduce((sum, { length }) => sum + length + overheadBytes.field, 0);
}

/** The requests of one address. */
interface Share {
  bytes: number;
  readonly bySocket: Map<Socket, number>;
}

/** Bounds the memory of requests by closing connections, because Node's parser undoes any pause. */
export class RequestMemory {
  /** Bound: `httpConnectionsMax` connections in all. */
  readonly #shares = new Map<string, Share>();
  #bytes = 0;

  /** Charges a request and what arrives of its body, until its response ends. */
  meter(request: IncomingMessage, response: ServerResponse): void {
    const { socket, url = "", rawHeaders, headers, push } = request;
    const share = this.#shareOf(socket);
    const headBytes = overheadBytes.request + url.length + weightOf(rawHeaders);
    // A handler consumes a stream as it arrives. The framework keeps any other body whole.
    const isStreamed = streamedType.test(headers["content-type"] ?? "");
    let [chargedBytes, bodyBytes, unreadBytes] = [0, 0, 0];
    const chargeFor = (bytes: number): void => {
      this.#charge(share, socket, bytes - chargedBytes);
      chargedBytes = bytes;
      while (this.#bytes > limits.httpRequestMemoryBytesMax) this.#closeHeaviest();
    };
    request.push = (chunk: Buffer | null): boolean => {
      const length = chunk?.length ?? weightOf(request.rawTrailers);
      if (isStreamed && request.readableLength < unreadBytes)
        bodyBytes = Math.ceil((bodyBytes * request.readableLength) / unreadBytes);
      unreadBytes = request.readableLength + length;
      bodyBytes += length + overheadBytes.chunk;
      chargeFor(headBytes + bodyBytes);
      return push.call(request, chunk);
    };
    response.once("close", () => {
      request.push = push;
      chargeFor(0);
    });
    chargeFor(headBytes);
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
