import { type Agent, type ClientRequest, type IncomingMessage, request as plain } from "node:http";
import { CodedError, codeOf } from "../../../core/base/index.ts";
import { resolver } from "../../../io/dial/index.ts";
import { createHttpAgent, createHttpsAgent, type DialLimits } from "./agents.ts";
import { currentBandwidth } from "./bandwidth.ts";
import { authHeaderFor } from "./credentials.ts";
import type { Progress } from "./progress.ts";
import type { RateLimiter } from "./rate-limiter.ts";
import { type Body, isStream, sendBody } from "./send-body.ts";
import { readInBulk } from "./shared-read-buffer.ts";
import { hostOf, isPrivateAddress, publicOnlyLookup } from "./ssrf-guard.ts";

/** A response whose headers have arrived. The caller must read its body or call {@link discardBody}. */
export interface HttpResponse {
  readonly statusCode: number;
  readonly headers: IncomingMessage["headers"];
  readonly body: IncomingMessage;
}

export interface HttpRequest {
  readonly method: string;
  readonly headers: Record<string, string>;
  readonly body: Body | undefined;
  /** Milliseconds to wait for the headers, and between two pieces of the body. 0 waits forever. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly progress?: Progress | undefined;
  /** Whether the server may be in a private network. False turns on the SSRF guard. */
  readonly allowPrivate: boolean;
  /** Whether repeating the request has no further effect. */
  readonly isIdempotent: boolean;
}

/**
 * With a `timeout`, Node closes an idle connection before the time that the server announces in `Keep-Alive`. No
 * request may use this same timeout: Node would then leave it the short timeout of the idle connection that it reuses.
 */
const poolOptions = { keepAlive: true, timeout: 59_999 };
const guardedPoolOptions = {
  ...poolOptions,
  lookup: publicOnlyLookup(resolver.untrusted, privateAddressError),
};
/**
 * Requests under the SSRF guard have their own pool, so they never reuse a connection whose address was not checked.
 * Bound: Node keeps one pool of connections per server, and closes idle ones after 60 s.
 */
const agents = {
  any: createHttpAgent(poolOptions),
  guarded: createHttpAgent(guardedPoolOptions),
};
let secureAgents: Readonly<Record<keyof typeof agents, Agent>> | undefined;

function privateAddressError(target: string): CodedError {
  return new CodedError(
    "WITHIN_NETWORK",
    `refusing to connect to ${target}: it is within a private network`,
  );
}

/**
 * Performs one HTTP exchange over persistent connections. It uses `node:http` because loading a client library took a
 * third of the run time of a short command.
 */
export async function exchange(url: string, request: HttpRequest): Promise<HttpResponse> {
  for (;;) {
    const open = await prepareRequest(url, request);
    // The caller may have aborted while `prepareRequest` ran. From here on, `awaitResponse` receives every error.
    request.signal?.throwIfAborted();
    const outgoing = open();
    try {
      return await awaitResponse(outgoing, request);
    } catch (error) {
      outgoing.destroy();
      const code = outgoing.reusedSocket && codeOf(error);
      if (code === "SILENT") closeIdleConnections(url);
      // The server closed an idle connection while the request was in flight. Retry until a new connection is used. The
      // server may have seen the request, so retry only idempotent ones (RFC 9110 §9.2.2).
      const isClosed = code === "ECONNRESET" || code === "EPIPE";
      if (!isClosed || !isRetryable(request)) throw error;
    }
  }
}

function isRetryable({ isIdempotent, body }: HttpRequest): boolean {
  return isIdempotent && !isStream(body);
}

/**
 * Closes the pooled connections to a server after one of them timed out. If a NAT dropped that connection, it dropped
 * the others too, and each would cost a timeout.
 */
function closeIdleConnections(url: string): void {
  const { port, protocol } = new URL(url);
  const name = `${hostOf(url)}:${port || (protocol === "https:" ? 443 : 80)}:`;
  const idle = [...Object.values(agents), ...Object.values(secureAgents ?? {})]
    .flatMap((agent) => Object.entries(agent.freeSockets))
    .flatMap(([pool, sockets = []]) => (pool.startsWith(name) ? sockets : []));
  for (const socket of idle) socket.destroy();
}

const discardBytesMax = 128 * 1024;

/** Discards the rest of a body so that the connection can be reused. A long body closes the connection. */
export function discardBody(body: IncomingMessage): void {
  let bytes = 0;
  body.on("error", () => undefined);
  body.on("data", (piece: Buffer) => {
    bytes += piece.length;
    if (bytes > discardBytesMax) body.destroy();
  });
}

/** Returns a function that opens the request. */
async function prepareRequest(url: string, request: HttpRequest): Promise<() => ClientRequest> {
  const { method, timeoutMs: timeout, signal, allowPrivate } = request;
  const headers = { ...authHeaderFor(url), ...request.headers };
  const limits: DialLimits = { dialLimits: { timeoutMs: timeout, signal } };
  const options = { method, headers, timeout, ...limits, ...(signal && { signal }) };
  const pool = allowPrivate ? "any" : "guarded";
  if (!allowPrivate && isPrivateAddress(hostOf(url))) throw privateAddressError(url);
  if (!url.startsWith("https:")) return () => plain(url, { ...options, agent: agents[pool] });
  // Loaded on demand: few commands need it.
  const https = await import("node:https");
  secureAgents ??= {
    any: createHttpsAgent(https.Agent, poolOptions),
    guarded: createHttpsAgent(https.Agent, guardedPoolOptions),
  };
  const agent = secureAgents[pool];
  return () => https.request(url, { ...options, agent });
}

/** The number of interim (1xx) responses after which a request fails. */
const interimMax = 16;

function awaitResponse(
  outgoing: ClientRequest,
  { body, timeoutMs, progress }: HttpRequest,
): Promise<HttpResponse> {
  const { inbound } = currentBandwidth();
  let onSent = (): void => undefined;
  const sent = new Promise<void>((resolve) => (onSent = resolve));
  const responding = new Promise<HttpResponse>((resolve, reject) => {
    const onTimeout = (): void =>
      void outgoing.destroy(new CodedError("SILENT", `no response within ${timeoutMs} ms`));
    let headTimer: NodeJS.Timeout | undefined;
    const startTimer = (): void => {
      if (timeoutMs > 0) headTimer = setTimeout(onTimeout, timeoutMs);
    };
    let hasResponded = false;
    const onError = (error: Error): void => {
      clearTimeout(headTimer);
      reject(error);
    };
    outgoing.once("timeout", onTimeout).once("finish", startTimer).on("error", onError);
    let interim = 0;
    outgoing.on("information", () => {
      if (++interim === interimMax)
        outgoing.destroy(
          new CodedError("NO_SERVER", "the server sent only interim (1xx) responses"),
        );
    });
    // A switch to another protocol (101) ends the request without an error event.
    outgoing.once("close", () => {
      if (!hasResponded)
        onError(new CodedError("NO_SERVER", "the server closed the connection without a response"));
    });
    outgoing.once("response", (response) => {
      hasResponded = true;
      clearTimeout(headTimer);
      outgoing.off("timeout", onTimeout).off("finish", startTimer);
      abortWhenIdle(response, timeoutMs);
      measureAndPace(response, progress, inbound);
      // A server that responds before it has received the whole body does not want the rest. Node sends no more of it.
      response.once("end", () => {
        if (!outgoing.writableFinished) outgoing.destroy();
      });
      resolve({ statusCode: response.statusCode ?? 0, headers: response.headers, body: response });
    });
    sendBody(body, outgoing, progress).then(onSent, (error: Error) => void outgoing.destroy(error));
  });
  if (progress !== undefined)
    void sent.then(() => progress.waitFor(responding)).catch(() => undefined);
  return responding;
}

/** Replaces the iterator of a body. Time in which our own rate limit holds it back is not the server's. */
function measureAndPace(
  response: IncomingMessage,
  progress: Progress | undefined,
  inbound: RateLimiter,
): void {
  const isPaced = inbound.bytesPerSecond > 0;
  if (!isPaced) readInBulk(response);
  if (!isPaced && progress === undefined) return;
  const arriving = { [Symbol.asyncIterator]: response[Symbol.asyncIterator].bind(response) };
  response[Symbol.asyncIterator] = () => {
    const measured = progress?.track<Buffer>(arriving, (response.statusCode ?? 0) >= 300);
    return measured === undefined || isPaced ? inbound.pace(measured ?? arriving) : measured;
  };
}

/**
 * Aborts a response when the server sends nothing for `timeoutMs`. Unread data, now or at the previous check, means
 * that the consumer is the cause of the delay.
 */
function abortWhenIdle(response: IncomingMessage, timeoutMs: number): void {
  let hasUnread = false;
  response.on("timeout", () => {
    // The consumer may still be busy with the last piece.
    if (response.complete) return;
    const hadUnread = hasUnread;
    hasUnread = response.readableLength > 0;
    if (hasUnread || hadUnread) response.socket.setTimeout(timeoutMs);
    else
      response.destroy(
        new CodedError("SILENT", `the transfer stalled: no data for ${timeoutMs} ms`),
      );
  });
}
