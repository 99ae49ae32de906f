import type { FastifyInstance } from "fastify";
import { toBase64 } from "../../../../core/base/index.ts";
import { encodeLeaf } from "../../../../core/mirror/index.ts";
import { skipsPerPage } from "../../../../core/proof/index.ts";
import { skipsEndpoint } from "../../../shared/api/index.ts";
import { parseNatural, refuseCode } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** Lists the parts of batches that execution skipped, each with its inclusion proof under the newest checkpoint. */
export function skipRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(skipsEndpoint.route, (request, reply) => {
    const from = parseNatural((request.query as { from?: string }).from ?? "0");
    if (from === undefined)
      return refuseCode(reply, "BAD_REQUEST", "from must be an index in the log");
    const { archive, head } = currentHost();
    const size = head?.due.size ?? 0;
    const skips = archive
      .skips({ from, to: size, limit: skipsPerPage })
      .map(([leafIndex, skip]) => ({
        commit: skip.commit.index,
        epoch: skip.epoch,
        tsMs: skip.tsMs,
        unit: skip.unit,
        id: skip.id ?? null,
        author: skip.author ?? null,
        messageKind: skip.messageKind ?? null,
        leafIndex,
        leaf: toBase64(encodeLeaf(skip)),
        proof: archive.inclusion(leafIndex, size),
      }));
    const checkpoint = skips.length === 0 ? null : head?.note;
    return reply.header("cache-control", "no-cache").send({ skips, checkpoint });
  });
}
