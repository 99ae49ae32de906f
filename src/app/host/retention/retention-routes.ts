import type { FastifyInstance } from "fastify";
import { isDigest } from "../../../core/base/index.ts";
import {
  heightKeptEndpoint,
  supplySuspectEndpoint,
  suspectsEndpoint,
} from "../../shared/api/index.ts";
import { FairLimiter } from "../../shared/async/index.ts";
import { borrowPieces } from "../../shared/http/index.ts";
import { clientOf, refuseCode, runFairly, sendResult } from "../gateway/index.ts";
import type { Resupply } from "./resupply.ts";

/** What the routes about retained content need. */
export interface RetentionHost {
  readonly resupply: Resupply;
  readonly keeps: (height: number) => Promise<boolean>;
}

/** Tells which heights this host retains and which content it has lost, and accepts that content. */
export function retentionRoutes(server: FastifyInstance, current: () => RetentionHost): void {
  // A request may walk all trees.
  const walks = new FairLimiter(1);
  server.get(heightKeptEndpoint.route, async (request, reply) => {
    const { height } = request.params as { height: string };
    if (!/^\d{1,14}$/.test(height))
      return refuseCode(reply, "BAD_REQUEST", "a height must be a number");
    return reply
      .header("cache-control", "no-store")
      .send({ isKept: await runFairly(request, walks, () => current().keeps(Number(height))) });
  });
  server.get(suspectsEndpoint.route, async (request, reply) => {
    const { after } = request.query as { after?: unknown };
    if (after !== undefined && !isDigest(after))
      return refuseCode(reply, "BAD_REQUEST", "after must be 64 hex digits");
    const suspects = await current().resupply.suspects(after);
    return reply.header("cache-control", "no-store").send({ suspects });
  });
  server.put(supplySuspectEndpoint.route, async (request, reply) => {
    const { digest } = request.params as { digest: string };
    if (!isDigest(digest))
      return refuseCode(reply, "BAD_REQUEST", "a digest must be 64 hex digits");
    const content = borrowPieces(request.raw);
    return sendResult(reply, await current().resupply.receive(digest, clientOf(request), content));
  });
}
