import type { FastifyInstance, FastifyReply } from "fastify";
import {
  codeOf,
  type Digest,
  isDigest,
  isRegisterName,
  limits,
  messageOf,
} from "../../../core/base/index.ts";
import { registerEndpoint, registerListRoute, registersEndpoint } from "../../shared/api/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { bodyOf, clientOf, refuseCode, sendResult, Waiters } from "../gateway/index.ts";
import type { RegisterService } from "./register-service.ts";

/** Requests that this host relays to a quorum concurrently. Others are queued. */
const concurrentRelaysMax = 32;

/** Listings that this host relays concurrently. They are expensive. */
const concurrentListsMax = 1;

/** Serves registers: requests to this writer, and those that any host relays to a quorum. */
export function registerRoutes(server: FastifyInstance, service: () => RegisterService): void {
  const waiters = new Waiters();
  const routeOptions = { bodyLimit: limits.registerResponseBytesMax };
  server.post(registersEndpoint.route, routeOptions, (request, reply) =>
    waiters.run(request, reply, async (wait) => {
      const { known, many } = request.query as { known?: string; many?: string };
      const longPoll = isDigest(known) ? { ...wait, known } : wait;
      const body = bodyOf(request);
      const response = await (many === undefined
        ? service().respond(body, longPoll, clientOf(request))
        : service().respondToBatch(body));
      if (!response.ok) return sendResult(reply, response);
      const { buffer, byteOffset, byteLength } = response.value;
      return reply
        .header("cache-control", "no-store")
        .type("application/cbor")
        .send(Buffer.from(buffer, byteOffset, byteLength));
    }),
  );
  const relay = new FairLimiter(concurrentRelaysMax);
  const lists = new FairLimiter(concurrentListsMax);
  const relayed = (
    reply: FastifyReply,
    respond: () => Promise<FastifyReply>,
  ): Promise<FastifyReply> =>
    relay.run(clientOf(reply.request), async () => {
      reply.header("cache-control", "no-store");
      try {
        return await respond();
      } catch (error) {
        if (codeOf(error) === "") throw error;
        return refuseCode(reply, codeOf(error), messageOf(error));
      }
    });
  server.get(registerListRoute.route, (request, reply) => {
    const { prefix = "" } = request.query as { prefix?: unknown };
    if (typeof prefix !== "string")
      return refuseCode(reply, "BAD_REQUEST", "give at most one prefix");
    return lists.run(clientOf(request), () =>
      relayed(reply, async () => reply.send({ registers: await service().list(prefix) })),
    );
  });
  server.get(registerEndpoint.route, async (request, reply) => {
    const name = (request.params as { "*": string })["*"];
    const { nonce } = request.query as { nonce?: string };
    if (!isRegisterName(name) || (nonce !== undefined && !isDigest(nonce)))
      return refuseCode(
        reply,
        "BAD_REQUEST",
        "the register name is invalid, or the nonce is not 64 hex digits",
      );
    return relayed(reply, async () =>
      reply.send(await service().read(name, nonce as Digest | undefined)),
    );
  });
}
