import { statfs } from "node:fs/promises";
import { leaseOf } from "../../../core/crypto/index.ts";
import type { HealthFinding } from "../../shared/health/index.ts";
import { isConclusionCode, symptomFinding } from "../../shared/health/index.ts";
import type { Epoch } from "./epoch.ts";

/** What a host last found out about its network. */
export interface LastFindings {
  findings: readonly HealthFinding[];
}

/** A scrape must not wait for other hosts, so what they report appears in the next one. */
export async function updateFindings(
  { gateway, host, storage }: Epoch,
  last: LastFindings,
): Promise<void> {
  const { moniker, nodeKey, health } = await gateway.health.report({ isPrivate: true });
  const name = storage.newest.writers.find((writer) => writer.nodeKey === nodeKey)?.name;
  // Thousands of readers must not all poll the writers.
  if (name === undefined) last.findings = [];
  else
    gateway.health.findings().then(
      ({ hosts, state }) => {
        last.findings = [...hosts, ...state].filter(
          (one) =>
            isConclusionCode(one.code) &&
            ((one.host ?? name) === name || /^host-(unreachable|mismatch)/.test(one.code)),
        );
      },
      (error: unknown) => host.log.warn({ reason: String(error) }, "cannot assess the network"),
    );
  host.metrics.finding.reset();
  for (const { code, severity } of [
    ...health.symptoms.map((one) => symptomFinding(moniker, one)),
    ...last.findings,
  ])
    host.metrics.finding.set({ code, severity }, 1);
}

/** The findings report a disk that cannot be measured, and the scrape must deliver them. */
const unmeasured = { bavail: Number.NaN, blocks: Number.NaN, bsize: 1 };

export async function updateDiskMetrics({ host: { metrics, home } }: Epoch): Promise<void> {
  const { bavail, blocks, bsize } = await statfs(home.dataDirectory).catch(() => unmeasured);
  metrics.diskFree.set(bavail * bsize);
  metrics.diskSize.set(blocks * bsize);
}

export function updateMetrics({ storage, role, writer, reader }: Epoch): void {
  const { metrics, heads, network } = storage;
  const { state } = role;
  metrics.height.set(heads.servedHeight);
  metrics.protocol.set(state.protocol);
  metrics.upgradeRequired.set(reader?.upgradeRequired === undefined ? 0 : 1);
  metrics.commit.set(state.commit.index);
  metrics.messages.set(state.messages);
  metrics.pendingUpdates.set(state.pending.size);
  metrics.logSize.set(heads.newest?.due.size ?? 0);
  metrics.confirmed.set(
    heads.newest === undefined ? 0 : leaseOf(heads.newest.note, network.quorum),
  );
  const vitals = writer?.vitals;
  // A former writer must not raise alerts with the values of its last epoch.
  for (const gauge of [metrics.signing, metrics.writersOut, metrics.writersOutMax, metrics.peers])
    gauge.reset();
  if (vitals === undefined) return;
  const isOut = ({ about, opinion }: (typeof vitals.opinions)[number]): boolean =>
    opinion !== "ok" || state.convicted.has(about);
  metrics.writersOut.set(vitals.opinions.filter(isOut).length);
  metrics.writersOutMax.set(network.writers.length - network.quorum);
  metrics.round.set(vitals.round);
  metrics.quorumCommit.set(vitals.quorumCommit);
  metrics.signing.set({ role: "writer" }, vitals.isSigning ? 1 : 0);
  metrics.peers.set(vitals.peers.length);
  metrics.pendingBytes.set(vitals.pendingBytes);
  metrics.waitingBlocks.set(vitals.own["waitingBlocks"] ?? 0);
  metrics.graphBlocks.set(vitals.own["graphBlocks"] ?? 0);
  metrics.view.set(vitals.own["view"] ?? 0);
  metrics.backlog.set(vitals.backlog);
  metrics.linkBytes.set(writer?.sentBytes ?? 0);
}
