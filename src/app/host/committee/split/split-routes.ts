import type { FastifyInstance } from "fastify";
import { isDigest } from "../../../../core/base/index.ts";
import {
  admitGroupEndpoint,
  groupAdmittedEndpoint,
  splitsEndpoint,
} from "../../../shared/api/index.ts";
import { bodyOf, refuseCode, sendResult } from "../../gateway/index.ts";
import type { SplitService } from "./split-service.ts";

/** Serves what this host knows of splits. Clients need not trust it: founding documents verify by themselves. */
export function splitRoutes(server: FastifyInstance, current: () => SplitService): void {
  server.get(splitsEndpoint.route, (_, reply) =>
    reply.header("cache-control", "no-store").send(current().report()),
  );
  server.post(admitGroupEndpoint.route, async (request, reply) =>
    sendResult(reply, current().admit(bodyOf(request))),
  );
  server.get(groupAdmittedEndpoint.route, (request, reply) => {
    const { group } = request.params as { group: string };
    if (!isDigest(group)) return refuseCode(reply, "BAD_REQUEST", "a group must be 64 hex digits");
    return reply
      .header("cache-control", "no-store")
      .send({ admitted: current().isAdmitted(group) });
  });
}
