import type { Server } from "node:http";
import type { Socket } from "node:net";
import type { FastifyInstance, FastifyRequest } from "fastify";
import { limits } from "../../../../core/base/index.ts";
import { originOf } from "../../../../io/dial/index.ts";
import { BusyError, type FairLimiter, FairScheduler } from "../../../shared/async/index.ts";

/** Bound: one per HTTP server. */
const schedulers = new WeakMap<Server, FairScheduler>();

function schedulerOf({ server }: FastifyInstance): FairScheduler {
  const scheduler = schedulers.get(server) ?? new FairScheduler(limits.httpQueuedPerClientMax);
  schedulers.set(server, scheduler);
  return scheduler;
}

/** Returns the client that a request is charged to: its IPv4 address or IPv6 /64, also behind a trusted proxy. */
export function clientOf(request: FastifyRequest): string {
  // A closed socket has no address.
  return originOf(request.ip ?? "");
}

/**
 * Schedules the requests to all routes of a server fairly among clients. That covers a handler up to its first wait for
 * I/O or a timer. Expensive work after such a wait needs {@link waitForFairShare} or {@link runFairly}.
 */
export function shareFairly(server: FastifyInstance): void {
  const scheduler = schedulerOf(server);
  server.server.on("connection", () => scheduler.deferToInput());
  server.addHook("onRequest", (request, _, proceed) => {
    if (scheduler.tryEnter()) return proceed();
    const resume = whileOpen(request.raw.socket, proceed);
    scheduler.admit(clientOf(request)).then(resume, resume);
  });
  // A body arrives after the request was admitted.
  server.addHook("preHandler", (request, { raw }, proceed) => {
    // A handler may wait for longer than the body is charged to its connection.
    if (request.body !== undefined)
      raw.once("close", () => Object.assign(request, { body: undefined }));
    if (request.body === undefined || scheduler.tryEnter()) return proceed();
    void waitForFairShare(request).then(whileOpen(request.raw.socket, proceed));
  });
}

/** Wraps a continuation, so that a queue keeps nothing of a request once its connection has closed. */
function whileOpen(socket: Socket, proceed: (error?: Error) => void): (error: unknown) => void {
  let waiting = socket.destroyed ? undefined : { socket, proceed };
  const drop = (): void => {
    waiting = undefined;
  };
  socket.once("close", drop);
  return (error) => {
    if (waiting !== undefined && !waiting.socket.off("close", drop).destroyed)
      waiting.proceed(error instanceof Error ? error : undefined);
  };
}

/** Whether the server has time to spare, so that a request may be served now without the framework. */
export function hasSpareTime(server: FastifyInstance): boolean {
  return schedulerOf(server).tryEnter();
}

/** Resolves when the client of an admitted request may use the event loop again. */
export function waitForFairShare(request: FastifyRequest): Promise<void> {
  return schedulerOf(request.server).acquire(clientOf(request));
}

/** Runs work that waits for I/O in a slot of `limiter`, and charges it to the client. Throws as `FairLimiter.run`, also if the client has left. */
export function runFairly<T>(
  request: FastifyRequest,
  limiter: FairLimiter,
  work: () => T | Promise<T>,
): Promise<T> {
  return limiter.run(clientOf(request), async () => {
    if (request.raw.socket.destroyed) throw new BusyError();
    await waitForFairShare(request);
    return work();
  });
}
