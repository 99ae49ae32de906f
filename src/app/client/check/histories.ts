// A mirror whose log the writers do not continue, as after a sole writer was restored from a backup.

import { hasCode } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import { type ObservedHosts, observeHosts, probed } from "../health/index.ts";
import { type EpochTrust, MirrorClient, poolOf } from "../verify/index.ts";

/** Other probes report a reader that takes longer, milliseconds. */
const timeoutMs = 4000;

const lostHeightsCure =
  "publish nothing, since that could fork the network; restore the writers' newest data, or see: smalti epoch refound --help";

const forkCure =
  "publish nothing, and keep the data of both; if a sole writer was restored from an old backup, restore its newest data, or see: smalti epoch refound --help";

/** Asks `servers`, which are current, as a client does that has seen the mirror's state. */
export async function historyFindings(
  trust: EpochTrust,
  { url, head }: { readonly url: string; readonly head: VerifiedHead },
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const others = [...new Set(servers)].filter((server) => server !== url);
  if (others.length <= trust.network.faults.f) return [];
  const client = new MirrorClient({ trust, servers: others, maxAgeS: Infinity });
  try {
    await client.remember(head);
    await client.newestHead();
    return [];
  } catch (error) {
    // Logs of different sizes contradict each other if no server can prove that one extends the other.
    const unproven = new Set(
      client.lies.flatMap(({ code, server }) => (code === "UNPROVEN" ? server : [])),
    );
    if (hasCode(error, "FORK") || unproven.size > trust.network.faults.f) {
      const why = `${url} and the writers prove different histories, so clients that have seen one refuse the other`;
      return [conclusion("history-forked", why, forkCure)];
    }
    const why = `${url} proves a later state, of height ${head.height}, than the writers have`;
    if (hasCode(error, "ROLLED_BACK")) return [conclusion("heights-lost", why, lostHeightsCure)];
    return probed(`the history of ${url}`, () => Promise.reject(error));
  }
}

/** Compares each reader with the writers. `lostHeights` reports those that have more updates. */
export async function forkedReaders(
  trust: EpochTrust,
  { others, servers, height }: ObservedHosts,
): Promise<readonly HealthFinding[]> {
  const found = await Promise.all(
    others.map(async ({ url, report }) => {
      if (report?.group !== trust.network.group || report.height > height) return [];
      const { sources } = poolOf(new MirrorClient({ trust, servers: [url], marks: "none" }));
      const received = await sources
        .head(url, undefined, { timeoutMs, deadlineMs: timeoutMs })
        .catch(() => undefined);
      return received?.ok
        ? historyFindings(trust, { url, head: received.value.verified }, servers)
        : [];
    }),
  );
  return found.flat();
}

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
