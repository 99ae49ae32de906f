// Two certified states of one height, as after a sole writer was restored from a backup and has published again.

import { setTimeout as sleep } from "node:timers/promises";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import type { ObservedHosts } from "../health/index.ts";
import { type EpochTrust, MirrorClient, poolOf } from "../verify/index.ts";
import { retryMs } from "./downloads.ts";
import { lostHeightsCure } from "./lost-heights.ts";

/** Other probes report a server that takes longer, milliseconds. */
const timeoutMs = 4000;

async function stateAt(trust: EpochTrust, url: string, height?: number): Promise<VerifiedHead> {
  const { sources } = poolOf(new MirrorClient({ trust, servers: [url], marks: "none" }));
  const received = await sources.head(url, height, { timeoutMs, deadlineMs: timeoutMs });
  if (!received.ok) throw received.error;
  return received.value.verified;
}

/** Compares a state that a mirror proves with that of the first of `servers` which proves the same height. */
async function forkFindings(
  trust: EpochTrust,
  { url, head }: { readonly url: string; readonly head: VerifiedHead },
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const asked = servers.map((server) => stateAt(trust, server, head.height));
  // They may have dropped that height.
  const other = await Promise.any(asked).catch(() => head);
  // The rest of a state changes within a height, as when an epoch ends.
  if (other.trees === head.trees) return [];
  return [
    conclusion(
      "history-forked",
      `${url} and the writers prove different states of height ${head.height}, so clients that have seen one refuse the other`,
      "publish nothing, and keep the data of both; if a sole writer was restored from an old backup, restore its newest data, or see: smalti epoch refound --help",
    ),
  ];
}

/** Compares a static mirror with the hosts that are known to be current. It may be ahead of them. */
export async function historyFindings(
  trust: EpochTrust,
  mirror: { readonly url: string; readonly head: VerifiedHead },
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const { url, head } = mirror;
  const heights = async (): Promise<readonly number[]> => {
    const heads = [...new Set(servers)].map((server) =>
      stateAt(trust, server).catch(() => undefined),
    );
    return (await Promise.all(heads)).flatMap((one) => one?.height ?? []);
  };
  const isAhead = (others: readonly number[]): boolean =>
    others.length > trust.network.faults.f && Math.max(...others) < head.height;
  const [forks, first] = await Promise.all([forkFindings(trust, mirror, servers), heights()]);
  // The exporter may have asked a host that was a moment ahead.
  if (!isAhead(first) || !isAhead(await sleep(retryMs).then(heights))) return forks;
  const why = `the hosts are at height ${Math.max(...first)}, but ${url} proves height ${head.height}`;
  return [conclusion("heights-lost", why, lostHeightsCure)];
}

/** Compares each reader with the writers. */
export async function forkedReaders(
  trust: EpochTrust,
  { others, servers, height }: ObservedHosts,
): Promise<readonly HealthFinding[]> {
  const found = await Promise.all(
    others.map(async ({ url, report }) => {
      const common = report?.group === trust.network.group ? Math.min(report.height, height) : 0;
      if (common === 0) return [];
      const head = await stateAt(trust, url, common).catch(() => undefined);
      return head ? forkFindings(trust, { url, head }, servers) : [];
    }),
  );
  return found.flat();
}
