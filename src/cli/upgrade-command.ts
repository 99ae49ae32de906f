import type { Command } from "commander";
import type { EpochTrust } from "../app/client/index.ts";
import type { EpochReport } from "../app/gateway/index.ts";
import { CodedError, protocolVersions } from "../core/base/index.ts";
import {
  type DeciderOptions,
  deciderKeys,
  decideWith,
  epochReport,
  newestTrust,
  withSigners,
} from "./change.ts";
import { type CommonOptions, serversOf } from "./context.ts";
import { listedMirrors } from "./listed-mirrors.ts";
import { note, say, sayJson } from "./output.ts";
import { protocolFlag } from "./protocol-flag.ts";
import { plannedUpgradeText, protocolIn, protocolLines, targetVersion } from "./protocol-text.ts";
import {
  addressConflicts,
  type HostReadiness,
  hasAddressHints,
  hostReadiness,
  type WriterReadiness,
  writerReadiness,
} from "./upgrade-readiness.ts";

interface UpgradeFlags extends DeciderOptions {
  readonly to?: number;
  readonly force?: boolean;
}

/** `smalti epoch upgrade`: raises the protocol version of the next epoch. */
export function upgradeCommand(epoch: Command): void {
  withSigners(
    epoch
      .command("upgrade")
      .description(
        "raise the protocol version from the next epoch on; without administrators, a quorum of writers signs with their node keys",
      ),
  )
    .option(
      "--to <version>",
      "protocol version (default: the newest of this release)",
      protocolFlag,
    )
    .option(
      "--force",
      "upgrade once a quorum of writers is ready; the others stop until they are upgraded",
    )
    .action(upgrade);
}

async function upgrade(options: UpgradeFlags): Promise<void> {
  const { to: version = protocolVersions.newest, force = false } = options;
  const trust = await newestTrust(options);
  const report = await epochReport(options, trust);
  if (isSettled(report, version, options)) return;
  // Signatures for two proposals do not add up.
  for (const { id, change } of report.proposals)
    if (change.startsWith(`upgrade to protocol version ${version},`))
      note(
        `warning: this upgrade is proposed already; to add a signature to that proposal: smalti member sign ${id.slice(0, 16)}`,
      );
  const keys = await deciderKeys(options, trust);
  const listed = [...joiningServers(report), ...(await listedMirrors(trust))];
  const hosts = await askHosts([...writerServers(options, trust), ...listed], version);
  const announced = writerReadiness(hosts, version, trust);
  const conflicts = await conflictsAmong(hosts, announced, trust);
  const writers = announced.map((writer) => ({
    ...writer,
    problem: writer.problem ?? conflicts.get(writer.host?.server ?? ""),
  }));
  warnOfHosts(hosts, conflicts, trust);
  refuseUnready(writers, { version, force, trust, hasConflicts: conflicts.size > 0 });
  const support = writers.flatMap((writer) => writer.support ?? []);
  const release = protocolVersions.newestSince;
  await decideWith({ kind: "upgrade", version, release, support }, keys, options);
}

/** Says so if the network runs the version already, or will. Throws USAGE if `--to` names an earlier one. */
function isSettled(report: EpochReport, version: number, { output, to }: UpgradeFlags): boolean {
  const { version: present, planned = present } = protocolIn(report);
  if (to !== undefined && to < present)
    throw new CodedError(
      "USAGE",
      `the network runs protocol version ${present}, and a version is never lowered`,
    );
  if (planned < version) return false;
  const isRunning = present >= version;
  const text = isRunning
    ? `the network runs protocol version ${present} already`
    : plannedUpgradeText(planned);
  if (output === "json") sayJson({ state: isRunning ? "running" : "planned", missing: 0, text });
  else say(text);
  return true;
}

/** The writers' own addresses, and those of `--from`, which may be the only way to reach one. */
function writerServers(options: CommonOptions, trust: EpochTrust): readonly string[] {
  return [...serversOf({}, trust), ...serversOf(options, trust)];
}

/** The servers of hosts that become writers with the next epoch. */
function joiningServers({ next, joining }: EpochReport): readonly string[] {
  const members = "fault" in next ? [] : next.configuration.members;
  return members.flatMap(({ nodeKey, http }) =>
    joining.some(({ key }) => key === nodeKey) ? [http] : [],
  );
}

function askHosts(servers: readonly string[], version: number): Promise<readonly HostReadiness[]> {
  const distinct = new Set(servers.map((server) => server.replace(/\/+$/, "")));
  return Promise.all([...distinct].map((server) => hostReadiness(server, version)));
}

async function conflictsAmong(
  hosts: readonly HostReadiness[],
  writers: readonly WriterReadiness[],
  { network }: EpochTrust,
): Promise<ReadonlyMap<string, string>> {
  if (!hasAddressHints(network)) return new Map();
  const servers = hosts.flatMap(({ server, name }) => (name === undefined ? [] : [server]));
  return addressConflicts(
    servers,
    writers.flatMap(({ host }) => host?.server ?? []),
  );
}

/** Says what the upgrade will do to each host that is not ready. */
function warnOfHosts(
  hosts: readonly HostReadiness[],
  conflicts: ReadonlyMap<string, string>,
  trust: EpochTrust,
): void {
  for (const { server, name, problem, predatesVersions } of hosts) {
    const host = `warning: ${name} (${server})`;
    if (predatesVersions)
      note(
        `${host} runs ${problem}, which knows nothing of protocol versions: as soon as the upgrade is decided it computes another log, and stays at its present height or exits with SAFETY_VIOLATION; it continues once smalti ${protocolVersions.newestSince} or later is installed`,
      );
    else if (name !== undefined && problem !== undefined)
      note(
        `${host} runs ${problem}: from the next epoch on it only serves what it has, until smalti ${protocolVersions.newestSince} or later is installed`,
      );
    else if (problem !== undefined) note(`warning: ${problem}; its release is unknown`);
    if (conflicts.has(server))
      note(
        `${host} would stop at the end of the epoch: ${conflicts.get(server)}; ${addressCure(trust)}`,
      );
  }
}

function addressCure({ network }: EpochTrust): string {
  const copy = "give all hosts the same addresses in genesis.json and restart them";
  return network.configuration.administrators.length === 0
    ? copy
    : `${copy}, or fix each address for all: smalti member describe WRITER --address HOST:PORT --http URL`;
}

interface Requirement {
  readonly version: number;
  readonly force: boolean;
  readonly trust: EpochTrust;
  readonly hasConflicts: boolean;
}

/** Throws UPGRADE_NOT_READY unless all writers are ready, or a quorum with `--force`. */
function refuseUnready(
  writers: readonly WriterReadiness[],
  { version, force, trust, hasConflicts }: Requirement,
): void {
  const unready = unreadyNames(writers);
  const ready = writers.length - unready.length;
  const { quorum } = trust.network;
  if (unready.length === 0 || (force && ready >= quorum)) return;
  const install = `install smalti ${protocolVersions.newestSince} or later on them, start them, and run this again (--from adds addresses)`;
  const steps = [
    ...(writers.some(({ support }) => support === undefined) ? [install] : []),
    ...(hasConflicts ? [addressCure(trust)] : []),
    ready >= quorum
      ? "--force upgrades without them, and they count as failed writers until they are repaired"
      : `even --force needs ${quorum} ready writers`,
  ];
  throw new CodedError(
    "UPGRADE_NOT_READY",
    `${ready} of ${writers.length} writers are ready for protocol version ${version}; not ready: ${unready.join(", ")}; ${steps.join("; ")}`,
  );
}

function unreadyNames(writers: readonly WriterReadiness[]): readonly string[] {
  return writers.flatMap(({ name, problem }) =>
    problem === undefined ? [] : [`${name} (${problem})`],
  );
}

/** The protocol version for `smalti epoch show`: its lines, and the writers that are not ready for the next one. */
export async function protocolOverview(
  report: EpochReport,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<{ readonly lines: readonly string[]; readonly notReady: readonly string[] }> {
  const protocol = protocolIn(report);
  const version = targetVersion(protocol);
  // Only an upgrade is worth waiting for writers that are down.
  if (version === protocol.version) return { lines: protocolLines(protocol, []), notReady: [] };
  const hosts = await askHosts(writerServers(options, trust), version);
  const notReady = unreadyNames(writerReadiness(hosts, version, trust));
  return { lines: protocolLines(protocol, notReady), notReady };
}
