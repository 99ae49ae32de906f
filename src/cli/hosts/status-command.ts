import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Command, Option } from "commander";
import type { Trust } from "../../app/client/trees/index.ts";
import { type Config, homeOf, loadConfig } from "../../app/host/config/index.ts";
import type { HostStatus } from "../../app/host/gateway/index.ts";
import { askJson } from "../../app/shared/http/index.ts";
import type { FaultBudget } from "../../core/consensus/index.ts";
import { loadKeyFile } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  homeDirectory,
  secondsFlag,
  serversOf,
  trustOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { exitCodes, note, say, sayJson, sayTable } from "../lib/output.ts";
import { protocolIn, protocolLines, targetVersion } from "../lib/protocol-text.ts";
import { drawOverlay, seeHosts } from "../members/overlay-view.ts";
import { warnIfWeak } from "./weak-committee.ts";

/** `smalti status`: the state of several hosts side by side. */
export function statusCommand(program: Command): void {
  withOutput(
    withTrust(
      program.command("status").description("show height, state and links of hosts side by side"),
    ),
  )
    .option("--watch", "refresh every second")
    .addOption(
      new Option(
        "--wait [time]",
        "first wait, at most this long, until all hosts are ready: writers sign, readers follow, and none lags",
      )
        .argParser(secondsFlag)
        .preset("60s"),
    )
    .option("--overlay", "show which host gets updates from which, as the hosts report it")
    .action(async (options: StatusFlags) => {
      const servers = await serversToShow(options);
      if (options.overlay === true) await showOverlay(servers, options);
      else await showHosts(servers, options);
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
  { output, watch = false, wait }: StatusFlags,
): Promise<void> {
  if (wait !== undefined && !(await becomeReady(servers, wait * 1000)))
    process.exitCode = exitCodes.incomplete;
  for (;;) {
    const rows = await Promise.all(servers.map(statusRow));
    if (output === "json")
      sayJson(rows.map(({ server, status, error }) => ({ ...(status ?? { error }), server })));
    else {
      showStatus(rows, watch);
      showProtocol(rows);
      warnOfNewest(rows);
    }
    if (!watch) {
      if (rows.some((row) => row.status === undefined)) process.exitCode = exitCodes.incomplete;
      return;
    }
    await sleep(1000);
  }
}

/** Time after which it says for whom it waits, and time until it may say so again, milliseconds. */
const tellEveryMs = 5000;

/** Waits until all hosts are ready. Returns whether they are. */
async function becomeReady(servers: readonly string[], timeoutMs: number): Promise<boolean> {
  const startMs = performance.now();
  let [newest, told, tellMs]: [number | undefined, string, number] = [
    undefined,
    "",
    startMs + tellEveryMs,
  ];
  for (;;) {
    const rows = await Promise.all(servers.map(statusRow));
    const all = rows.map(({ status }) => status);
    const height = Math.max(...all.map((status) => status?.height ?? 0));
    // While somebody publishes, hosts reach each height at slightly different times.
    const enough = newest ?? height;
    if (all.every((status) => status !== undefined && isReady(status) && status.height >= enough))
      return true;
    if (performance.now() > startMs + timeoutMs) return false;
    const why = whyNotReady(rows, enough);
    if (performance.now() > tellMs && why !== told) {
      note(`waiting for ${why}`);
      [told, tellMs] = [why, performance.now() + tellEveryMs];
    }
    newest = height;
    await sleep(200);
  }
}

/** Names the hosts that are not ready, each with the reason. */
function whyNotReady(rows: readonly StatusRow[], height: number): string {
  return rows
    .flatMap(({ server, status }) => {
      if (status === undefined) return [`${server} (no answer)`];
      const { moniker, note: reason } = status;
      if (!isReady(status)) return [`${moniker} (${reason ?? "it does not sign"})`];
      return status.height < height ? [`${moniker} (at height ${status.height})`] : [];
    })
    .join(", ");
}

/** A note says why a writer does not sign, or what a reader waits for. */
const isReady = ({ note: reason, isSigning }: HostStatus): boolean =>
  reason === undefined && isSigning !== false;

async function showOverlay(
  servers: readonly string[],
  { output }: Pick<CommonOptions, "output">,
): Promise<void> {
  const hosts = await seeHosts(servers);
  if (output === "json") sayJson(hosts);
  else for (const line of drawOverlay(hosts)) say(line);
}

/**
 * The servers of `--from`, in that order; by default the host of this home, then the writers, then the hosts whose
 * homes are below this one.
 */
async function serversToShow(options: CommonOptions): Promise<readonly string[]> {
  const trust = await trustOf(options);
  const servers = serversOf(options, trust);
  if (options.from !== undefined) return servers;
  const own = await ownServer(homeDirectory(options), trust);
  return [...new Set([...own, ...servers, ...(await hostsBelow(options))])];
}

/** The URL of the host of this home; empty if the home has none. A writer's is that of the genesis, to list it once. */
async function ownServer(home: string, { network }: Trust): Promise<readonly string[]> {
  const config = await loadConfig(home).catch(() => undefined);
  if (config === undefined) return [];
  const keyFile = join(homeOf(home, config).keysDirectory, "node.json");
  const key = await loadKeyFile(keyFile, "node").catch(() => undefined);
  const writer = network.writers.find(({ nodeKey }) => nodeKey === key?.publicKey);
  return [(writer?.http ?? urlOf(config)).replace(/\/+$/, "")];
}

const urlOf = ({ http }: Config): string => `http://${http.listen}`;

/** URLs of the hosts whose homes are below this home, as in the directory of a testnet. */
async function hostsBelow(options: CommonOptions): Promise<readonly string[]> {
  const home = homeDirectory(options);
  const names = await readdir(home).catch(() => []);
  const configs = await Promise.all(
    names.sort().map((name) => loadConfig(join(home, name)).catch(() => undefined)),
  );
  return configs.flatMap((config) => (config === undefined ? [] : [urlOf(config)]));
}

interface StatusRow {
  readonly server: string;
  readonly status: HostStatus | undefined;
  readonly error: string | undefined;
}

async function statusRow(server: string): Promise<StatusRow> {
  try {
    const json = await askJson<unknown>(`${server}/.smalti/status.json`, { timeoutMs: 3000 });
    return isStatus(json)
      ? { server, status: json, error: undefined }
      : { server, status: undefined, error: "the answer is not a status" };
  } catch (error) {
    const { cause } = error as { cause?: { code?: string } };
    return { server, status: undefined, error: cause?.code ?? (error as Error).message };
  }
}

/** Checks the types of the fields that the table needs: a server may send anything. */
function isStatus(json: unknown): json is HostStatus {
  if (typeof json !== "object" || json === null) return false;
  const { moniker, role, stateDigest, peers, height, commit, note: remark } = json as HostStatus;
  const texts: readonly unknown[] = [
    moniker,
    role,
    stateDigest,
    ...(Array.isArray(peers) ? peers : [0]),
  ];
  return (
    texts.every((text) => typeof text === "string") &&
    [height, commit].every((count) => typeof count === "number") &&
    (remark === undefined || typeof remark === "string")
  );
}

function showStatus(rows: readonly StatusRow[], isWatch: boolean): void {
  if (isWatch && process.stdout.isTTY) process.stdout.write("\u001b[2J\u001b[H");
  const isMixed = new Set(rows.flatMap(({ status }) => status?.version ?? [])).size > 1;
  sayTable(
    ["host", "role", "height", "state", "commit", "round", "links", "opinions", "note"],
    rows.map(({ server, status, error }) => {
      if (status === undefined)
        return [server, "", "", "", "", "", "", "", pc.red(error ?? "no answer")];
      const { moniker, role, height, stateDigest, commit, round, view, peers } = status;
      const remark = status.note ?? (status.isSigning === false ? "not signing" : "");
      // Amid an upgrade, one wants to know which hosts are left.
      const release = isMixed ? `release ${status.version}` : "";
      return [
        moniker,
        role,
        String(height),
        stateDigest.slice(0, 16),
        String(commit),
        view === undefined ? String(round ?? "") : `view ${view}`,
        peers.join(" "),
        thoughts(status.opinions),
        [release, remark].filter((text) => text !== "").join("; "),
      ];
    }),
  );
}

/** Shows the protocol version of the host that is furthest ahead, and the hosts that are not ready for the next one. */
function showProtocol(rows: readonly StatusRow[]): void {
  const known = rows.flatMap(({ status }) => status ?? []);
  const aware = known.filter(({ protocol }) => protocol !== undefined);
  const [newest = known[0]] = aware.toSorted((a, b) => b.commit - a.commit);
  if (newest === undefined) return;
  const protocol = protocolIn(newest);
  const target = targetVersion(protocol);
  const notReady = rows.flatMap(({ server, status }) => {
    if (status === undefined) return target > protocol.version ? [`${server} (no response)`] : [];
    return protocolIn(status).supported < target
      ? [`${status.moniker} (release ${status.version})`]
      : [];
  });
  for (const line of protocolLines(protocol, notReady)) say(line);
}

/** Warns if the committee of the newest epoch that a host is in tolerates no liar. */
function warnOfNewest(rows: readonly StatusRow[]): void {
  const known = rows.flatMap(({ status }) => status ?? []);
  const newest = known.sort((a, b) => Number(b.epoch) - Number(a.epoch))[0];
  const { n, f, c, k } = Object(newest?.faults) as FaultBudget;
  if ([n, f, c].every(Number.isInteger)) warnIfWeak({ n, f, c, k });
}

/** Lists the hosts of which this one's opinion is not ok. */
function thoughts(opinions: HostStatus["opinions"]): string {
  if (typeof opinions !== "object" || opinions === null) return "";
  const odd = Object.entries(opinions).filter(([, opinion]) => opinion !== "ok");
  if (odd.length === 0) return pc.green("all ok");
  return odd
    .map(([about, opinion]) => {
      const text = `${about} ${String(opinion)}`;
      return opinion === "unknown" ? pc.dim(text) : pc.yellow(text);
    })
    .join(", ");
}
