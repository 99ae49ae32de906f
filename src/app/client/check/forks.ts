// Two certified states of one height, as after a sole writer was restored from a backup and has published again.

import type { VerifiedHead } from "../../../core/proof/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import type { ObservedHosts } from "../health/index.ts";
import { type EpochTrust, MirrorClient, poolOf } from "../verify/index.ts";

/** Other probes report a server that takes longer, milliseconds. */
const timeoutMs = 4000;

async function stateAt(trust: EpochTrust, url: string, height: number): Promise<VerifiedHead> {
  const { sources } = poolOf(new MirrorClient({ trust, servers: [url], marks: "none" }));
  const received = await sources.head(url, height, { timeoutMs, deadlineMs: timeoutMs });
  if (!received.ok) throw received.error;
  return received.value.verified;
}

/** Compares a state that a mirror proves with that of the first of `servers` which proves the same height. */
export async function forkFindings(
  trust: EpochTrust,
  { url, head }: { readonly url: string; readonly head: VerifiedHead },
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const asked = servers.map((server) => stateAt(trust, server, head.height));
  // They may have dropped that height.
  const other = await Promise.any(asked).catch(() => head);
  if (other.state === head.state) return [];
  return [
    conclusion(
      "history-forked",
      `${url} and the writers prove different states of height ${head.height}, so clients that have seen one refuse the other`,
      "publish nothing, and keep the data of both; if a sole writer was restored from an old backup, restore its newest data, or see: smalti epoch refound --help",
    ),
  ];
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
