import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import { type ObservedHosts, observeHosts } from "../health/index.ts";
import { type EpochTrust, MirrorClient } from "../verify/index.ts";

/** The cure for writers that lack a certified height. */
export const lostHeightsCure =
  "publish nothing, since that could fork the network; restore the writers' newest data, or see: smalti epoch refound --help";

/** The highest height that more than f writers report. */
const highest = ({ writers }: ObservedHosts, { network }: EpochTrust): number =>
  writers.map(({ report }) => report?.height ?? 0).sort((a, b) => b - a)[network.faults.f] ?? 0;

/** Finds certified heights that only readers have, as after a sole writer was restored from a backup. */
export async function lostHeights(
  trust: EpochTrust,
  hosts: ObservedHosts,
): Promise<readonly HealthFinding[]> {
  const { group, quorum } = trust.network;
  const servers = hosts.others.flatMap(({ url, report }) =>
    report?.group === group && report.height > highest(hosts, trust) ? url : [],
  );
  if (servers.length === 0 || hosts.servers.length < quorum) return [];
  const { height } = await new MirrorClient({
    trust,
    servers,
    maxAgeS: Number.POSITIVE_INFINITY,
  }).newestHead();
  // It may have been published since the writers reported.
  const reached = highest(
    await observeHosts(trust, { mode: "known", height, settleMs: 5000 }),
    trust,
  );
  if (reached >= height) return [];
  return [
    conclusion(
      "heights-lost",
      `the writers are at height ${reached}, but height ${height} is certified; readers that are ahead: ${servers.join(", ")}`,
      lostHeightsCure,
    ),
  ];
}
