import { Readable } from "node:stream";
import type { FastifyInstance, FastifyReply } from "fastify";
import { blobRoute, bulkBlobsRoute, partRoute, restRoute } from "../../../shared/api/index.ts";
import type { RateLimiter } from "../../../shared/http/index.ts";

/** The routes from which other hosts fetch content. */
const contentRoutes = [blobRoute, bulkBlobsRoute, partRoute, restRoute].map(({ route }) => route);

/** Bound: one per response in progress; dropped with it. */
const limiters = new WeakMap<FastifyReply, RateLimiter>();

function closeSignal({ raw }: FastifyReply): AbortSignal {
  const controller = new AbortController();
  if (raw.destroyed) controller.abort();
  else raw.once("close", () => controller.abort());
  return controller.signal;
}

/** Limits the rate of all responses that carry content by digest. */
export function limitContentRate(server: FastifyInstance, currentLimiter: () => RateLimiter): void {
  server.addHook("onRoute", (route) => {
    if (!contentRoutes.includes(route.url)) return;
    route.preHandler = (_, reply, proceed) => {
      const limiter = currentLimiter();
      if (limiter.bytesPerSecond > 0) limiters.set(reply, limiter);
      proceed();
    };
    route.onSend = async (_, reply, payload) => {
      const limiter = limiters.get(reply);
      const body = limiter && Buffer.isBuffer(payload) ? Readable.from(payload) : payload;
      if (limiter === undefined || !(body instanceof Readable)) return payload;
      return Readable.from(limiter.pace(body, closeSignal(reply)), { highWaterMark: 1 });
    };
  });
}

/** Returns a function that writes a piece of a hijacked response with `write`, within the limit of its route. */
export function pacedWriter(
  reply: FastifyReply,
  write: (piece: Uint8Array) => Promise<void>,
): (piece: Uint8Array) => Promise<void> {
  const limiter = limiters.get(reply);
  if (limiter === undefined) return write;
  const signal = closeSignal(reply);
  return async (piece) => {
    for await (const slice of limiter.pace([piece], signal)) await write(slice);
  };
}

/** Whether a limit applies to a response. */
export function isPaced(reply: FastifyReply): boolean {
  return limiters.has(reply);
}
