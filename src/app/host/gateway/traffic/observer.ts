import { type IncomingMessage, type Server, ServerResponse } from "node:http";

/** What the access log records of a request. The client chose all of it but `peer`. */
export interface LoggedRequest {
  /** The address of the other end of the connection. */
  readonly peer: string | undefined;
  readonly line: string;
  readonly forwardedFor?: string | undefined;
  readonly referer?: string | undefined;
  readonly userAgent?: string | undefined;
}

/** Learns of every response once, whichever path sent it. `bytes` counts the body. Neither function throws. */
export interface TrafficObserver {
  readonly count?: (target: string, status: number, bytes: number) => void;
  readonly log?: ((request: LoggedRequest, status: number, bytes: number) => void) | undefined;
}

/** For the fast path, which has no response objects. Bound: one per server; dropped with it. */
export const observers = new WeakMap<Server, TrafficObserver>();

/** What a proxy sends in place of a response. Bound: one per such response; dropped with it. */
export const sentByProxy = new WeakMap<
  ServerResponse,
  { readonly status: number; readonly bytes: number }
>();

/** The status by which nginx records that the client left before the response began. */
export const clientClosed = 499;

/**
 * Returns a response class for Node's server that reports to `observer`. The framework's hooks would miss responses
 * that bypass it, and those that the client interrupts.
 */
export function observedResponses({ count, log }: TrafficObserver): typeof ServerResponse {
  return class<Request extends IncomingMessage> extends ServerResponse<Request> {
    #bytes = 0;

    constructor(...args: [Request]) {
      super(...args);
      // Later, the target is normalised, and a closed socket has no address.
      const [{ url = "", method }] = args;
      const logged = log && describeRequest(args[0]);
      this.once("close", () => {
        const { status, bytes } = sentByProxy.get(this) ?? {
          status: this.headersSent ? this.statusCode : clientClosed,
          bytes: method === "HEAD" ? 0 : this.#bytes,
        };
        count?.(url, status, bytes);
        if (logged !== undefined) log?.(logged, status, bytes);
      });
    }

    override write(...args: unknown[]): boolean {
      this.#bytes += lengthOf(args[0]);
      return super.write(...(args as [unknown]));
    }

    override end(...args: unknown[]): this {
      this.#bytes += lengthOf(args[0]);
      return super.end(...(args as [unknown]));
    }
  };
}

function lengthOf(chunk: unknown): number {
  if (typeof chunk === "string") return Buffer.byteLength(chunk);
  return chunk instanceof Uint8Array ? chunk.length : 0;
}

function describeRequest(request: IncomingMessage): LoggedRequest {
  const { socket, method, url, httpVersion, headers } = request;
  return {
    peer: socket.remoteAddress,
    line: `${method} ${url} HTTP/${httpVersion}`,
    forwardedFor: headers["x-forwarded-for"]?.toString(),
    referer: headers.referer,
    userAgent: headers["user-agent"],
  };
}

/** Describes a request of the fast path, given its header lines. A request with a `Referer` never takes that path. */
export function describeBareRequest(
  peer: string | undefined,
  url: string,
  fields: string,
): LoggedRequest {
  return {
    peer,
    line: `GET ${url} HTTP/1.1`,
    forwardedFor: fields.match(/(?<=^x-forwarded-for: ).*/gim)?.join(),
    userAgent: /^user-agent: (.*)/im.exec(fields)?.[1]?.trim(),
  };
}
