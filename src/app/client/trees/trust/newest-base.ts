import { equalBytes } from "../../../../core/base/index.ts";
import { append, frontierBefore, rootOf } from "../../../../core/crypto/index.ts";
import { decodeLeaf } from "../../../../core/mirror/index.ts";
import { newestBases, type Trust, type VerifiedBase } from "../../../../core/proof/index.ts";
import { call, refoundingBaseEndpoint } from "../../../shared/api/index.ts";
import { fetchLeaves } from "./tiles.ts";

/** Time for a server to report its base, and to send the leaves after its commit; milliseconds. */
const [reportMs, leavesMs] = [5000, 60_000];

/** Returns the newest state from which a network can be refounded; `undefined` if no server proves one. */
export async function fetchNewestBase(
  trust: Trust,
  servers: readonly string[],
): Promise<VerifiedBase | undefined> {
  const results = await Promise.allSettled(
    servers.map(async (server) => ({
      server,
      wire: await call(server, refoundingBaseEndpoint, {}, { timeoutMs: reportMs }),
    })),
  );
  const reports = results.flatMap((result) =>
    result.status === "fulfilled" ? [result.value] : [],
  );
  for (const report of newestBases(trust, reports))
    if (await isLastCommit(report, report.server).catch(() => false)) return report;
  return undefined;
}

/** Whether the leaves after a base's commit complete its checkpoint, and none of them is a commit. */
async function isLastCommit({ base, certified }: VerifiedBase, server: string): Promise<boolean> {
  const { size, root } = certified.checkpoint;
  let log = append(frontierBefore(base.leafIndex, size, base.hashes), base.leaf).frontier;
  const options = { signal: AbortSignal.timeout(leavesMs) };
  for await (const leaf of fetchLeaves(server, { from: log.size, size }, options)) {
    const decoded = decodeLeaf(leaf);
    if (!decoded.ok || decoded.value.kind === "commit") return false;
    log = append(log, leaf).frontier;
  }
  return equalBytes(rootOf(log), root);
}
