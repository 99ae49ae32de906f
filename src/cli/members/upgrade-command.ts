import { type Command, Option } from "commander";
import {
  fetchEpochReports,
  newestReport,
  newRecord,
} from "../../app/client/administration/index.ts";
import { fetchListedMirrors } from "../../app/client/health/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { type EpochReport, readProtocolStatus } from "../../app/shared/api/index.ts";
import { CodedError, defined, protocolVersions } from "../../core/base/index.ts";
import {
  changeApprovers,
  changeText,
  missingSignatures,
  type ProtocolSupport,
} from "../../core/committee/index.ts";
import { type SignedChange, signChange, withSignatures } from "../../core/mirror/index.ts";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import {
  type CommonOptions,
  loadRoleKey,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { submitSigned } from "../lib/propose-change.ts";
import { protocolFlag } from "../lib/protocol-flag.ts";
import { plannedUpgradeText, protocolLines, targetVersion } from "../lib/protocol-text.ts";
import { loadAdministratorKeys, type SignerOptions, withKeyAlias } from "../lib/signers.ts";
import { readProposal, writeProposal } from "./upgrade-proposal.ts";
import {
  addressConflicts,
  type HostReadiness,
  hasAddressHints,
  hostReadiness,
  type WriterReadiness,
  writerReadiness,
} from "./upgrade-readiness.ts";

interface UpgradeFlags extends SignerOptions {
  readonly to?: number;
  readonly force?: boolean;
  readonly proposal?: string;
}

/** `smalti epoch upgrade`: raises the protocol version of the next epoch. */
export function upgradeCommand(epoch: Command): void {
  withKeyAlias(withOutput(withTrust(epoch.command("upgrade"))))
    .description(
      "raise the protocol version from the next epoch on; without administrators, a quorum of writers signs with their node keys",
    )
    .option(
      "--sign-with <file...>",
      "key files of administrators (default: keys/administrator.json in the home directory); others can sign later with --proposal",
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
    .addOption(
      new Option(
        "--proposal <file>",
        "add signatures to the upgrade that another administrator proposed in this file",
      ).conflicts("to"),
    )
    .action(async (options: UpgradeFlags) => void (await upgrade(options)));
}

/** Proposes or signs an upgrade. Returns whether it is decided. */
export async function upgrade(options: UpgradeFlags): Promise<boolean> {
  const trust = await loadNewestTrust(options);
  const proposal =
    options.proposal === undefined ? undefined : await readProposal(options.proposal, trust);
  const version = proposal?.upgrade.version ?? options.to ?? protocolVersions.newest;
  const reports = await fetchEpochReports(sourcesOf(options, trust));
  if (reportIfUpgraded(confirmedVersions(reports, trust), version, options)) return true;
  const report = defined(newestReport(reports, trust.network.faults.f), "a server has responded");
  const keys = await loadUpgradeKeys(options, trust);
  // Every signer checks the writers again: the proposal may be old, or its author dishonest.
  const support = await announcementsFor(version, { options, trust, report });
  const release = protocolVersions.newestSince;
  const unsigned =
    proposal?.signed ??
    signChange(
      await newRecord({ kind: "upgrade", version, release, support }, sourcesOf(options, trust)),
      [],
    );
  if (proposal !== undefined)
    printStderr(
      `signing: ${changeText(proposal.upgrade)}; valid until ${new Date(unsigned.record.untilMs).toISOString()}`,
    );
  return signAndSubmit(unsigned, keys, { options, trust });
}

interface Invocation {
  readonly options: UpgradeFlags;
  readonly trust: EpochTrust;
}

/** Loads the keys that decide an upgrade: those of administrators, or node keys of writers in a network without any. */
async function loadUpgradeKeys(
  options: SignerOptions,
  { network }: EpochTrust,
): Promise<readonly LoadedKey[]> {
  if (network.configuration.administrators.length > 0) return loadAdministratorKeys(options);
  const { signWith } = options;
  if (signWith === undefined) return [await loadRoleKey(options, "node")];
  return Promise.all(signWith.map((file) => loadKeyFile(file, "node")));
}

/** Submits the upgrade if the keys complete its signatures, and otherwise saves it for the next signer. */
async function signAndSubmit(
  change: SignedChange,
  keys: readonly LoadedKey[],
  { options, trust }: Invocation,
): Promise<boolean> {
  const { configuration } = trust.network;
  const { id, record } = change;
  const { administrators } = changeApprovers(configuration, record.change);
  if (!keys.some(({ publicKey }) => administrators.includes(publicKey)))
    throw new CodedError(
      "NOT_ADMINISTRATOR",
      "none of these keys may sign an upgrade of this network; pass one that may with --sign-with",
    );
  const signers = keys.map(({ signer }) => signer);
  const signed = withSignatures(change, signers, { configuration, verifier: trust.verifier });
  const signedBy = new Set(signed.signatures.map(([key]) => key));
  const missing = missingSignatures(configuration, record.change, signedBy);
  if (missing === 0) return submitSigned(signed, { trust, options });
  const file = options.proposal ?? `upgrade-${id.slice(0, 16)}.json`;
  await writeProposal(file, signed);
  const command =
    options.isQuiet === true
      ? "smalti epoch switch --proposal FILE"
      : "smalti epoch upgrade --proposal FILE";
  const text = `waits for ${missing} more signature${missing === 1 ? "" : "s"}: give ${file} to the next signer, who runs: ${command}`;
  if (options.isSilent === true) printStderr(text);
  else if (options.output === "json") printJson({ id, state: "waits", missing, file, text });
  else printLine(`${id.slice(0, 16)}  ${text}`);
  return false;
}

/** Collects the writers' announcements, and warns about hosts that are not ready. Throws UPGRADE_NOT_READY. */
async function announcementsFor(
  version: number,
  { options, trust, report }: Invocation & { readonly report: EpochReport },
): Promise<readonly ProtocolSupport[]> {
  const { force = false } = options;
  const listed = [...joiningServers(report), ...(await fetchListedMirrors(trust)).urls];
  const hosts = await queryHosts([...writerServers(options, trust), ...listed], version);
  const announced = writerReadiness(hosts, version, trust);
  const conflicts = await conflictsAmong(hosts, announced, trust);
  const writers = announced.map((writer) => ({
    ...writer,
    problem: writer.problem ?? conflicts.get(writer.host?.server ?? ""),
  }));
  warnOfHosts(hosts, conflicts, trust);
  refuseUnready(writers, { version, force, trust, hasConflicts: conflicts.size > 0 });
  return writers.flatMap((writer) => writer.support ?? []);
}

export interface Versions {
  readonly current: number;
  readonly planned: number;
}

/** The highest version that more than f servers run, and the one that all of them plan: a plan can be withdrawn. */
export function confirmedVersions(
  reports: readonly EpochReport[],
  { network }: EpochTrust,
): Versions {
  const statuses = reports.map(readProtocolStatus);
  const running = statuses.map(({ version }) => version).sort((a, b) => b - a);
  const current = Math.min(...running.slice(0, network.faults.f + 1));
  const planned = Math.min(...statuses.map(({ version, planned = version }) => planned));
  return { current, planned: Math.max(current, planned) };
}

/**
 * Returns true, and prints why, if the version is already running or planned. Throws USAGE if `--to` is an earlier one.
 */
function reportIfUpgraded(
  { current, planned }: Versions,
  version: number,
  { output, to, isQuiet }: UpgradeFlags,
): boolean {
  if (to !== undefined && to < current)
    throw new CodedError(
      "USAGE",
      `the network runs protocol version ${current}, and a version is never lowered`,
    );
  if (planned < version) return false;
  if (isQuiet === true) return true;
  const isRunning = current >= version;
  const text = isRunning
    ? `the network already runs protocol version ${current}`
    : plannedUpgradeText(planned);
  if (output === "json") printJson({ state: isRunning ? "running" : "planned", missing: 0, text });
  else printLine(text);
  return true;
}

/** The writers' own addresses, and those of `--from`, which may be the only way to reach one. */
function writerServers(options: CommonOptions, trust: EpochTrust): readonly string[] {
  return [...selectServers({}, trust), ...selectServers(options, trust)];
}

/** The servers of hosts that become writers with the next epoch. */
function joiningServers({ next, joining }: EpochReport): readonly string[] {
  const members = "fault" in next ? [] : next.configuration.members;
  return members.flatMap(({ nodeKey, http }) =>
    joining.some(({ key }) => key === nodeKey) ? [http] : [],
  );
}

function queryHosts(
  servers: readonly string[],
  version: number,
): Promise<readonly HostReadiness[]> {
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

/** Prints what the upgrade will do to each host that is not ready. */
function warnOfHosts(
  hosts: readonly HostReadiness[],
  conflicts: ReadonlyMap<string, string>,
  trust: EpochTrust,
): void {
  for (const { server, name, problem, predatesVersions } of hosts) {
    const host = `warning: ${name} (${server})`;
    if (predatesVersions)
      printStderr(
        `${host} runs ${problem}, which predates protocol versions: as soon as the upgrade is decided, its log diverges, and it stays at its current height or exits with SAFETY_VIOLATION; it continues once smalti ${protocolVersions.newestSince} or later is installed`,
      );
    else if (name !== undefined && problem !== undefined)
      printStderr(
        `${host} runs ${problem}: from the next epoch on it only serves what it has, until smalti ${protocolVersions.newestSince} or later is installed`,
      );
    else if (problem !== undefined) printStderr(`warning: ${problem}; its release is unknown`);
    if (conflicts.has(server))
      printStderr(
        `${host} would stop at the end of the epoch: ${conflicts.get(server)}; ${addressRemedy(trust)}`,
      );
  }
}

function addressRemedy({ network }: EpochTrust): string {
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
    ...(hasConflicts ? [addressRemedy(trust)] : []),
    ready >= quorum
      ? "or upgrade without them, so that they count as failed writers until they are repaired: smalti epoch upgrade --force"
      : `even a forced upgrade needs ${quorum} ready writers`,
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
  const protocol = readProtocolStatus(report);
  const version = targetVersion(protocol);
  // Waiting for writers that are down is worthwhile only if an upgrade is available.
  if (version === protocol.version) return { lines: protocolLines(protocol, []), notReady: [] };
  const hosts = await queryHosts(writerServers(options, trust), version);
  const notReady = unreadyNames(writerReadiness(hosts, version, trust));
  return { lines: protocolLines(protocol, notReady), notReady };
}
