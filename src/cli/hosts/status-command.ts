import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import { fetchListedMirrors, observeHosts, stateFindings } from "../../app/client/health/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { homeFindings } from "../../app/host/inspection/index.ts";
import {
  call,
  type HostStatus,
  isMalformed,
  readProtocolStatus,
  statusReportEndpoint,
} from "../../app/shared/api/index.ts";
import type { HealthFinding } from "../../app/shared/health/index.ts";
import { bySeverity } from "../../app/shared/health/index.ts";
import { messageOf } from "../../core/base/index.ts";
import type { FaultBudget } from "../../core/consensus/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  homeDirectory,
  secondsFlag,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { hostsToShow, withPrivateFindings } from "../lib/known-hosts.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { exitCodes, printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { findingText } from "../lib/print-findings.ts";
import { protocolLines, targetVersion } from "../lib/protocol-text.ts";
import { crawlHosts, drawOverlay } from "./overlay-view.ts";
import { warnIfWeak } from "./weak-committee.ts";

/** `smalti status`: the state of several hosts side by side. */
export function statusCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("status")
        .description("show the height, state and peer connections of each host"),
    ),
  )
    .option("--watch", "refresh every second")
    .addOption(
      new Option(
        "--wait [time]",
        "first wait up to this long for all hosts to be ready and caught up",
      )
        .argParser(secondsFlag)
        .preset("60s"),
    )
    .option("--overlay", "show the replication tree: which host follows which, as they report it")
    .action(async (options: StatusFlags) => {
      const trust = await loadNewestTrust(options, { mayBeStale: true });
      const servers = await hostsToShow(options, trust);
      if (options.overlay === true) await showOverlay(servers, options);
      else await showHosts(servers, trust, options);
    });
}

interface StatusFlags extends CommonOptions {
  readonly watch?: boolean;
  /** How long to wait until all hosts are ready, seconds. */
  readonly wait?: number;
  readonly overlay?: boolean;
}

async function showHosts(
  servers: readonly string[],
  trust: EpochTrust,
  options: StatusFlags,
): Promise<void> {
  const { output, watch = false, wait } = options;
  if (wait !== undefined && !(await waitUntilReady(servers, wait * 1000)))
    process.exitCode = exitCodes.incomplete;
  for (;;) {
    const [rows, findings] = await Promise.all([
      Promise.all(servers.map(statusRow)),
      knownFindings(servers, trust, options),
    ]);
    if (output === "json")
      printJson(
        rows.map(({ server, status, error }) => ({
          ...(status ?? { error }),
          server,
          findings: findings.of(server),
        })),
      );
    else {
      showStatus(rows, watch);
      showProtocol(rows);
      warnIfNewestIsWeak(rows);
      for (const finding of findings.all) printStderr(findingText(finding));
    }
    if (!watch) {
      if (rows.some((row) => row.status === undefined)) process.exitCode = exitCodes.incomplete;
      return;
    }
    await sleep(1000);
  }
}

/** The findings of `check`, without its probes. `of` selects those about one server, and about the whole network. */
async function knownFindings(
  others: readonly string[],
  trust: EpochTrust,
  options: StatusFlags,
): Promise<{
  readonly all: readonly HealthFinding[];
  of(server: string): readonly HealthFinding[];
}> {
  const [listed, homes] = await Promise.all([
    fetchListedMirrors(trust),
    homeFindings(homeDirectory(options)),
  ]);
  const hosts = await observeHosts(trust, { others: [...others, ...listed.urls], mode: "known" });
  const state = await stateFindings(trust, hosts.servers, { isPatient: false });
  const all = (
    await withPrivateFindings(bySeverity([...hosts.findings, ...homes, ...state]), options, trust)
  ).filter(({ severity }) => severity !== "note");
  const nameOf = (server: string): string =>
    trust.network.writers[hosts.writers.findIndex(({ url }) => url === server)]?.name ?? server;
  return {
    all,
    of: (server) =>
      all.filter(
        ({ host }) => host === undefined || host === nameOf(server) || host.endsWith(`(${server})`),
      ),
  };
}

/** Delay before the first progress message, and the minimum interval between two, milliseconds. */
const progressEveryMs = 5000;

/** Waits until all hosts are ready. Returns whether they are. */
async function waitUntilReady(servers: readonly string[], timeoutMs: number): Promise<boolean> {
  const startMs = performance.now();
  let newest: number | undefined;
  let firstHeights: readonly number[] | undefined;
  let lastReason: string = "";
  let nextProgressMs: number = startMs + progressEveryMs;
  for (;;) {
    const rows = await Promise.all(servers.map(statusRow));
    const heights = rows.map(({ status }) => status?.height ?? 0);
    const height = Math.max(...heights);
    // While updates are published, hosts reach each height at slightly different times.
    const targetHeight = newest ?? height;
    firstHeights ??= heights;
    const reason = whyNotReady(rows, { targetHeight, firstHeights });
    if (reason === "") return true;
    if (performance.now() > startMs + timeoutMs) return false;
    if (performance.now() > nextProgressMs && reason !== lastReason) {
      printStderr(`waiting for ${reason}`);
      [lastReason, nextProgressMs] = [reason, performance.now() + progressEveryMs];
    }
    newest = height;
    await sleep(200);
  }
}

/** Names the hosts that are not ready, each with the reason. */
function whyNotReady(
  rows: readonly StatusRow[],
  {
    targetHeight,
    firstHeights,
  }: { readonly targetHeight: number; readonly firstHeights: readonly number[] },
): string {
  return rows
    .flatMap(({ server, status }, i) => {
      if (status === undefined) return [`${server} (no response)`];
      const { moniker, note: reason } = status;
      if (!isReady(status)) return [`${moniker} (${reason ?? "not signing"})`];
      // All hosts may lack the content of the same height.
      const isStuck = status.isBehind === true && status.height === firstHeights[i];
      return isStuck || status.height < targetHeight
        ? [`${moniker} (at height ${status.height})`]
        : [];
    })
    .join(", ");
}

/** A status has a note if a writer is not signing, or a reader is waiting for something. */
const isReady = ({ note: reason, isSigning }: HostStatus): boolean =>
  reason === undefined && isSigning !== false;

async function showOverlay(
  servers: readonly string[],
  { output }: Pick<CommonOptions, "output">,
): Promise<void> {
  const hosts = await crawlHosts(servers);
  if (output === "json") printJson(hosts);
  else for (const line of drawOverlay(hosts)) printLine(line);
}

interface StatusRow {
  readonly server: string;
  readonly status: HostStatus | undefined;
  readonly error: string | undefined;
}

async function statusRow(server: string): Promise<StatusRow> {
  try {
    const status = await call(server, statusReportEndpoint, {}, { timeoutMs: 3000 });
    return { server, status, error: undefined };
  } catch (error) {
    if (isMalformed(error))
      return { server, status: undefined, error: "the response is not a host status" };
    const { cause } = error as { cause?: { code?: string } };
    return { server, status: undefined, error: cause?.code ?? messageOf(error) };
  }
}

function showStatus(rows: readonly StatusRow[], isWatch: boolean): void {
  if (isWatch && process.stdout.isTTY) process.stdout.write("\u001b[2J\u001b[H");
  const isMixed = new Set(rows.flatMap(({ status }) => status?.version ?? [])).size > 1;
  printTable(
    ["host", "role", "height", "state", "commit", "round", "links", "opinions", "note"],
    rows.map(({ server, status, error }) => {
      if (status === undefined)
        return [server, "", "", "", "", "", "", "", pc.red(error ?? "no response")];
      const { moniker, role, height, stateDigest, commit, round, view, peers } = status;
      const remark = status.note ?? (status.isSigning === false ? "not signing" : "");
      // During a rolling upgrade, this shows which hosts remain.
      const release = isMixed ? `release ${status.version}` : "";
      return [
        moniker,
        role,
        String(height),
        stateDigest.slice(0, 16),
        String(commit),
        view === undefined ? String(round ?? "") : `view ${view}`,
        peers.join(" "),
        opinionsText(status.opinions),
        [release, remark].filter((text) => text !== "").join("; "),
      ];
    }),
  );
}

/** Shows the protocol version of the host that is furthest ahead, and the hosts that are not ready for the next one. */
function showProtocol(rows: readonly StatusRow[]): void {
  const known = rows.flatMap(({ status }) => status ?? []);
  const versioned = known.filter(({ protocol }) => protocol !== undefined);
  const [newest = known[0]] = versioned.toSorted((a, b) => b.commit - a.commit);
  if (newest === undefined) return;
  const protocol = readProtocolStatus(newest);
  const target = targetVersion(protocol);
  const notReady = rows.flatMap(({ server, status }) => {
    if (status === undefined) return target > protocol.version ? [`${server} (no response)`] : [];
    return readProtocolStatus(status).supported < target
      ? [`${status.moniker} (release ${status.version})`]
      : [];
  });
  for (const line of protocolLines(protocol, notReady)) printLine(line);
}

/** Warns if the committee of the newest reported epoch tolerates no Byzantine writer. */
function warnIfNewestIsWeak(rows: readonly StatusRow[]): void {
  const known = rows.flatMap(({ status }) => status ?? []);
  const newest = known.sort((a, b) => Number(b.epoch) - Number(a.epoch))[0];
  const { n, f, c, k } = Object(newest?.faults) as FaultBudget;
  if ([n, f, c].every(Number.isInteger)) warnIfWeak({ n, f, c, k });
}

/** Lists the peers that a host does not consider ok. */
function opinionsText(opinions: HostStatus["opinions"]): string {
  if (typeof opinions !== "object" || opinions === null) return "";
  const notOk = Object.entries(opinions).filter(([, opinion]) => opinion !== "ok");
  if (notOk.length === 0) return pc.green("all ok");
  return notOk
    .map(([about, opinion]) => {
      const text = `${about} ${String(opinion)}`;
      return opinion === "unknown" ? pc.dim(text) : pc.yellow(text);
    })
    .join(", ");
}
