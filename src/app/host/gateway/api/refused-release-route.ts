import type { FastifyInstance } from "fastify";
import type { Digest } from "../../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../../core/crypto/index.ts";
import {
  decodeLeaf,
  type HeightRecord,
  isReleased,
  isSealedTreeName,
  isTreeName,
  readUpdate,
  releasedTreeName,
} from "../../../../core/mirror/index.ts";
import { refusedReleaseEndpoint } from "../../../shared/api/index.ts";
import type { Archive } from "../../store/index.ts";
import { refuseCode } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

/** Heights and log leaves that one request reads at most, and updates whose signature it checks. */
const heightsMax = 5000;
const leavesMax = 1000;
const updatesMax = 16;

/** Tells whether an embargoed release was refused. Nobody waits for its receipt, and it makes no height. */
export function refusedReleaseRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.get(refusedReleaseEndpoint.route, (request, reply) => {
    const { tree } = request.query as { tree?: unknown };
    if (typeof tree !== "string" || !isTreeName(tree))
      return refuseCode(reply, "BAD_REQUEST", "tree must be the name of a tree");
    const host = currentHost();
    const removal = lastEmbargoEnd(host, tree);
    const id =
      removal &&
      refusalsBefore(host.archive, removal)
        .slice(0, updatesMax)
        .find((update) => wasReleased(host.archive, update));
    return reply.header("cache-control", "no-store").send({ id });
  });
}

/** An embargo releases its update, and then removes its sealed tree. Returns that height, unless another embargo followed. */
function lastEmbargoEnd(
  { archive, servedHeight }: GatewayHost,
  tree: string,
): HeightRecord | undefined {
  for (const record of archive.heights(servedHeight + 1)) {
    if (record.height <= servedHeight - heightsMax) break;
    if (isSealedTreeName(record.tree) && releasedTreeName(record.tree) === tree)
      return wasReleased(archive, record.by) ? record : undefined;
  }
  return undefined;
}

/** Returns the refused updates of a tree since the previous update of its sealed tree, newest first. */
function refusalsBefore(archive: Archive, removal: HeightRecord): readonly Digest[] {
  const refused: Digest[] = [];
  for (let index = removal.leaf; index > Math.max(0, removal.leaf - leavesMax); index--) {
    const leaf = decodeLeaf(archive.leaf(index) ?? new Uint8Array(0));
    if (!leaf.ok || leaf.value.kind !== "update") continue;
    const { id, tree, height } = leaf.value;
    if (tree === removal.tree && id !== removal.by) break;
    if (tree === releasedTreeName(removal.tree) && height === 0) refused.push(id);
  }
  return refused;
}

function wasReleased(archive: Archive, id: Digest): boolean {
  const wire = archive.outcome(id)?.wire;
  const update = wire && readUpdate(wire, undefined, new Ed25519Verifier());
  return update?.ok === true && isReleased(update.value.record);
}
