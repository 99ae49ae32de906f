import { isDeepStrictEqual } from "node:util";
import type { Command } from "commander";
import * as v from "valibot";
import { fetchEpochReport, fetchSelectable } from "../../app/client/administration/index.ts";
import { secretFindings } from "../../app/client/health/index.ts";
import { type EpochReport, readProtocolStatus } from "../../app/shared/api/index.ts";
import { algorithms, ConfigError, consensusOf } from "../../app/shared/genesis/index.ts";
import { limits } from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";
import {
  budgetFault,
  type EpochConfiguration,
  epochOf,
  isFaultIntolerant,
  labelNames,
  lineageOf,
} from "../../core/committee/index.ts";
import { type FaultBudget, quorumOf } from "../../core/consensus/index.ts";
import { commitRule, dag, mayStall, parseDagParameters } from "../../core/dag/index.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import {
  type CommonOptions,
  lengthFlag,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { type HostLabels, labelFlag } from "../lib/label-flag.ts";
import { loadNewestTrust, loadTrustToShow, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { proposeChange, signProposedChange } from "../lib/propose-change.ts";
import { publicKeyFlag } from "../lib/public-key.ts";
import { type SignerOptions, withSigners } from "../lib/signers.ts";
import { checkUrlFlag } from "../lib/url-flag.ts";
import { addMember } from "./add-member.ts";
import { findMember } from "./find-member.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { refoundCommand } from "./refound-commands.ts";
import { resetTimeCommand } from "./reset-time-command.ts";
import { switchCommand } from "./switch-command.ts";
import { protocolOverview, upgradeCommand } from "./upgrade-command.ts";

/** `smalti member`: lists and changes the committee. */
export function memberCommands(program: Command): void {
  const member = program.command("member").description("list, add, remove and replace the writers");
  withOutput(
    withTrust(member.command("ls").description("list the writers of the current epoch")),
  ).action(list);
  withOutput(
    withTrust(
      member
        .command("plan")
        .description(
          "show planned and proposed changes, and the committee that they would produce",
        ),
    ),
  ).action(showPlan);
  withOutput(
    withTrust(member.command("history").description("list the committees of all epochs")),
  ).action(history);
  changeCommands(member);
}

function changeCommands(member: Command): void {
  withSigners(
    member
      .command("add <request>")
      .description("admit a host as a writer; the request is the output of smalti init --join"),
  ).action(addMember);
  withSigners(member.command("remove <writer>").description("remove a writer")).action(
    async (text: string, options: SignerOptions) => {
      const { nodeKey } = findMember(await currentMembers(options), text);
      return proposeChange({ kind: "remove", nodeKey }, options);
    },
  );
  withSigners(
    member.command("replace <writer> <request>").description("replace a writer by another host"),
  ).action(async (text: string, file: string, options: SignerOptions) => {
    const { nodeKey } = findMember(await currentMembers(options), text);
    return proposeChange(
      { kind: "replace", nodeKey, join: await readJoinRequestFile(file) },
      options,
    );
  });
  withSigners(
    member
      .command("describe <writer>")
      .description("change a writer's addresses or its failure-domain labels"),
  )
    .option("--address <host:port>", "address at which other writers connect to it")
    .option("--http <url>", "URL of its HTTP service")
    .option(
      "--label <name=value...>",
      `failure-domain labels; names: ${labelNames.join(", ")}`,
      labelFlag,
    )
    .action(describe);
  withSigners(
    member
      .command("rotate-keys")
      .description("end the epoch, so that every writer rotates its keys"),
  ).action((options: SignerOptions) => proposeChange({ kind: "end-epoch" }, options));
  withSigners(
    member
      .command("sign <change>")
      .description("sign a change that another administrator proposed"),
  ).action(signProposedChange);
  withSigners(
    member.command("withdraw <change>").description("withdraw a proposed or planned change"),
  ).action(withdraw);
}

async function currentMembers(options: CommonOptions): Promise<EpochConfiguration["members"]> {
  return (await loadNewestTrust(options)).network.configuration.members;
}

interface DescribeOptions extends SignerOptions {
  readonly address?: string;
  readonly http?: string;
  readonly label?: HostLabels;
}

async function describe(text: string, options: DescribeOptions): Promise<void> {
  if (options.http !== undefined) checkUrlFlag(options.http, "--http");
  const trust = await loadNewestTrust(options);
  const member = findMember(trust.network.configuration.members, text);
  const { address = member.address, http = member.http, label = [] } = options;
  const labels = { ...member.labels, ...Object.fromEntries(label) };
  const { nodeKey } = member;
  // The report is not verified, so its values must not be signed.
  const { next } = await fetchEpochReport(sourcesOf(options, trust));
  const planned = "configuration" in next ? next.configuration.members : [];
  const description = (one: typeof member): string =>
    JSON.stringify([one.address, one.http, labelNames.map((name) => one.labels?.[name])]);
  if (planned.some((one) => one.nodeKey === nodeKey && description(one) !== description(member)))
    printStderr(
      `warning: this replaces the planned description of ${member.name}; repeat its options to keep them; see: smalti member plan`,
    );
  return proposeChange({ kind: "describe", nodeKey, address, http, labels }, options);
}

async function withdraw(text: string, options: SignerOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const changes = await fetchSelectable(
    text,
    ({ planned, proposals }) => [...planned, ...proposals],
    sourcesOf(options, trust),
  );
  const { id } = findByIdPrefix(changes, text, {
    idOf: (change) => change.id,
    what: "change",
    next: "pass all 16 digits; list them with: smalti member plan",
    code: "USAGE",
  });
  return proposeChange({ kind: "withdraw", id }, options);
}

// ── queries ──

async function list(options: CommonOptions): Promise<void> {
  const { configuration } = (await loadTrustToShow(options)).network;
  if (options.output === "json") return printJson(configuration);
  const { epoch, faults, members, administrators, threshold } = configuration;
  printLine(
    `epoch ${epoch}: ${faults.n} writers, f = ${faults.f}, quorum ${quorumOf(faults)}; ${threshold} of ${administrators.length} administrators must sign a change`,
  );
  printTable(
    ["writer", "node key", "links", "http", ...labelNames],
    members.map(({ name, nodeKey, address, http, labels = {} }) => [
      name,
      nodeKey.slice(0, 16),
      address,
      http,
      ...labelNames.map((label) => labels[label] ?? ""),
    ]),
  );
}

async function showPlan(options: CommonOptions): Promise<void> {
  const report = await fetchEpochReport(sourcesOf(options, await loadTrustToShow(options)));
  if (options.output === "json") return printJson(report);
  printLine(`as reported by ${report.host} (not verified)`);
  printChanges(report);
  printNextEpoch(report);
}

function printChanges({ planned, proposals, joining }: EpochReport): void {
  if (planned.length + proposals.length === 0) return printLine("nothing is planned");
  printTable(
    ["change", "what", "state"],
    [
      ...planned.map(({ id, change, waits, impossible }) => [
        id.slice(0, 16),
        change,
        impossible === undefined
          ? waits === true
            ? "waiting for joining hosts"
            : "planned"
          : `blocked: ${impossible}`,
      ]),
      ...proposals.map(({ id, change, missing }) => [
        id.slice(0, 16),
        change,
        `needs ${missing} more signature${missing === 1 ? "" : "s"}`,
      ]),
    ],
  );
  for (const { name, isReady } of joining)
    printLine(
      `${name} is ${isReady ? "ready" : "not ready yet: it must catch up before it can become a writer"}`,
    );
}

function printNextEpoch(report: EpochReport): void {
  if ("fault" in report.next)
    return printLine(`the epoch cannot end with these changes: ${report.next.fault}`);
  const { configuration } = report.next;
  const { n, f } = configuration.faults;
  const quorum = quorumOf(configuration.faults);
  printLine(
    `if the epoch ended now: epoch ${configuration.epoch}, n = ${n}, f = ${f}, quorum ${quorum}; ${quorum} of ${configuration.members.map(({ name }) => name).join(", ")} must be up`,
  );
  for (const key of report.convictedKept) {
    const name = configuration.members.find(({ nodeKey }) => nodeKey === key)?.name ?? key;
    printStderr(
      `${name} is convicted but stays, since a smaller committee would tolerate fewer Byzantine writers: replace it, or add a writer`,
    );
  }
  for (const warning of report.warnings) printStderr(`shared failure domain: ${warning}`);
}

async function history(options: CommonOptions): Promise<void> {
  const { network } = await loadNewestTrust(options);
  const rows = lineageOf(network).map((epochNetwork) => ({
    epoch: epochNetwork.epoch,
    group: epochNetwork.group,
    since: new Date(epochNetwork.startMs).toISOString(),
    size: epochNetwork.parent?.at.size ?? 0,
    faults: epochNetwork.faults,
    members: epochNetwork.writers.map(({ name }) => name),
  }));
  if (options.output === "json") return printJson(rows);
  printTable(
    ["epoch", "since", "leaf", "n", "f", "writers"],
    rows.map(({ epoch, since, size, faults, members }) => [
      String(epoch),
      since,
      String(size),
      String(faults.n),
      String(faults.f),
      members.join(", "),
    ]),
  );
}

// ── epochs ──

/** `smalti epoch`: shows, ends and configures epochs. */
export function epochCommands(program: Command): void {
  const epoch = program
    .command("epoch")
    .description("show and manage epochs, the periods in which the set of writers is fixed");
  withOutput(
    withTrust(
      epoch
        .command("show")
        .description("show the current epoch, and whether the previous epoch's keys are erased"),
    ),
  ).action(showEpoch);
  withOutput(
    withTrust(
      epoch
        .command("verify")
        .description("verify every epoch change from the genesis to the current epoch"),
    ),
  ).action(verifyEpochs);
  withSigners(epoch.command("end").description("end the epoch, and apply planned changes")).action(
    (options: SignerOptions) => proposeChange({ kind: "end-epoch" }, options),
  );
  withSigners(
    epoch
      .command("rule")
      .description(
        "change the number of tolerated faults or the consensus algorithm, from the next epoch on",
      ),
  )
    .requiredOption("--writers <n>", "number of writers", Number)
    .requiredOption("--faults <f>", "number of Byzantine writers to tolerate", Number)
    .option("--crashes <c>", "number of additional crashed writers to tolerate", Number, 0)
    .option(
      "--slack <k>",
      "spare writers for the dual commit rule, which needs n ≥ 3f + 2c + k + 1",
      Number,
      0,
    )
    .option("--consensus <name>", "consensus algorithm (default: the current one)")
    .option("--parameters <json>", "parameters of the algorithm; for dag: rule, leadersPerRound")
    .action(changeRule);
  resetTimeCommand(epoch);
  upgradeCommand(epoch);
  switchCommand(epoch);
  withSigners(
    epoch
      .command("budget <changes>")
      .description(
        `set how many changes one publisher can make in a commit, from the next epoch on: ${limits.commitChanges} to ${limits.changesMax}; hosts need memory in proportion`,
      ),
  ).action((text: string, options: SignerOptions) =>
    proposeChange({ kind: "budget", changes: budgetFlag(text) }, options),
  );
  refoundCommand(epoch);
  withSigners(
    epoch
      .command("length <time>")
      .description(
        "end epochs automatically after this time, such as 7d; with never, only administrators end them",
      ),
  ).action((text: string, options: SignerOptions) =>
    proposeChange({ kind: "length", lengthMs: lengthFlag(text) }, options),
  );
  withSigners(
    epoch
      .command("administrators")
      .description(
        "replace the administrators from the next epoch on; the old and the new ones must sign",
      ),
  )
    .requiredOption("--administrator <key...>", "public keys of all administrators", publicKeyFlag)
    .requiredOption("--threshold <k>", "how many of them must sign a change", Number)
    .action(changeAdministrators);
}

/** Parses the budget of a commit. Throws USAGE. */
function budgetFlag(text: string): number {
  const changes = /^\d{1,9}$/.test(text) ? Number(text) : Number.NaN;
  const fault = budgetFault(changes);
  if (fault !== undefined) throw new ConfigError("USAGE", `${fault}, not ${text}`);
  return changes;
}

interface RuleOptions extends SignerOptions {
  readonly writers: number;
  readonly faults: number;
  readonly crashes: number;
  readonly slack: number;
  readonly consensus?: string;
  readonly parameters?: string;
}

async function changeRule(options: RuleOptions): Promise<void> {
  const { writers: n, faults: f, crashes: c, slack: k } = options;
  const { configuration } = (await loadNewestTrust(options)).network;
  const current = configuration.consensus.algorithm;
  const { consensus: algorithm = current } = options;
  const isSame = algorithm === current;
  const base = isSame ? configuration : consensusOf(n, { consensus: algorithm });
  const parameters =
    options.parameters === undefined
      ? base.consensus.parameters
      : v.parse(v.pipe(v.string(), v.parseJson()), options.parameters);
  if (options.parameters !== undefined) refuseIgnored({ n, f, c, k }, { algorithm, parameters });
  if (algorithm === dag.name) refuseStalling({ n, f, c, k }, parameters);
  return proposeChange(
    { kind: "rule", faults: { n, f, c, k }, consensus: { algorithm, parameters } },
    options,
  );
}

/** Throws USAGE for parameters that a small committee would accept, although it would run with its defaults. */
function refuseIgnored(
  budget: FaultBudget,
  { algorithm: name, parameters }: EpochConfiguration["consensus"],
): void {
  const algorithm = algorithms.find((known) => known.name === name);
  // The writers refuse other sizes with their own error.
  const isSize =
    Number.isInteger(budget.n) && budget.n >= 1 && budget.n <= limits.committeeWritersMax;
  if (algorithm === undefined || !isSize || !isFaultIntolerant(budget)) return;
  const configured = algorithm.configure(parameters, budget);
  if (configured.ok) return;
  const defaults = algorithm.configureFraction(budget);
  if (!defaults.ok || isDeepStrictEqual(parameters, defaults.value.parameters)) return;
  throw new ConfigError(
    "USAGE",
    `this committee would ignore --parameters (${configured.error.detail}), and use ${JSON.stringify(defaults.value.parameters)}; correct them, or omit the option`,
  );
}

/** Throws USAGE for a rule that is safe, but can stall while writers are down. */
function refuseStalling(budget: FaultBudget, parameters: unknown): void {
  const parsed = parseDagParameters(parameters);
  const rule = parsed.ok ? commitRule(parsed.value.rule, budget) : parsed;
  if (rule.ok && mayStall(rule.value))
    throw new ConfigError(
      "USAGE",
      `if ${budget.f + budget.c} of these ${budget.n} writers are down, consensus may stall forever; add a writer, and pass --slack 1`,
    );
}

async function changeAdministrators(
  options: SignerOptions & {
    readonly administrator: readonly string[];
    readonly threshold: number;
  },
): Promise<void> {
  const administrators = options.administrator.flatMap((key) => publicKeyFlag(key));
  const { threshold } = options;
  return proposeChange({ kind: "administrators", administrators, threshold }, options);
}

async function showEpoch(options: CommonOptions): Promise<void> {
  const trust = await loadTrustToShow(options);
  const report = await fetchEpochReport(sourcesOf(options, trust));
  const { lines, notReady } = await protocolOverview(report, trust, options);
  if (options.output === "json")
    return printJson({
      ...report,
      erased: erasersOf(report, trust.network).map(({ nodeKey }) => nodeKey),
      notReady,
    });
  const { configuration, sinceMs, sinceSize, announced, isEnding } = report;
  const { epoch, faults, members } = configuration;
  const quorum = quorumOf(faults);
  printLine(
    `epoch ${epoch}, since ${new Date(sinceMs).toISOString()} (leaf ${sinceSize} of the log), as reported by ${report.host}`,
  );
  printLine(
    `${faults.n} writers, f = ${faults.f}, quorum ${quorum}: ${members.map(({ name }) => name).join(", ")}`,
  );
  if (isEnding)
    printLine(
      `it is ending: ${announced.length} of ${members.length} writers have announced their next keys`,
    );
  printLine(windowText(report, trust.network));
  for (const line of lines) printLine(line);
  const { commitChanges = limits.changesMax } = readProtocolStatus(report);
  printLine(`a publisher can make ${commitChanges} changes in a commit`);
  // This tells operators whether they may stop a writer that they replaced.
  const sources = { network: trust.network, servers: selectServers(options, trust) };
  for (const { kind, why, next } of epoch === 0 ? [] : await secretFindings(sources))
    if (kind === "unconfirmed" || kind === "not-received") printLine(`${why}: ${next}`);
}

/** A writer that is new, or keeps its keys, reports an erasure too, although it has erased nothing. */
function erasersOf(
  { configuration: { epoch }, erased }: EpochReport,
  network: Network,
): Network["writers"] {
  const keysInUse = epochOf(network, epoch)?.writers.map(({ blockKey }) => blockKey);
  return (epochOf(network, epoch - 1)?.writers ?? []).filter(
    ({ nodeKey, blockKey }) => erased.includes(nodeKey) && !keysInUse?.includes(blockKey),
  );
}

/** Describes the current window of vulnerability (docs/concepts/epochs.md). */
function windowText(report: EpochReport, network: Network): string {
  const { configuration, sinceMs, nowMs, erased, transferred } = report;
  const { parent } = network;
  const quorum = quorumOf(configuration.faults);
  const hours = ((Math.max(nowMs, sinceMs) - sinceMs) / 3_600_000).toFixed(1);
  const { epoch, members, faults } = configuration;
  const currentText = `at most ${faults.f} of these ${members.length} writers may be compromised before the next epoch begins; this window is ${hours} h old`;
  if (epoch === 0) return currentText;
  // A refounding has no earlier writers to wait for.
  const complete = parent?.at.refounded === undefined ? (transferred?.length ?? quorum) : quorum;
  if (erased.length >= quorum && complete < quorum)
    return `${currentText}\nepoch ${epoch - 1} is still open: ${complete} of the ${quorum} writers needed report that they have all its data; keep replaced writers running`;
  const erasers = erasersOf(report, network);
  const others = epochOf(network, epoch - 1)?.writers.filter((one) => !erasers.includes(one)) ?? [];
  const rest =
    others.length === 0
      ? ""
      : `; those of ${others.map(({ name }) => name).join(", ")} may still exist`;
  return `${currentText}\nepoch ${epoch - 1} is ${erased.length >= quorum ? "closed" : "still open"}: ${erasers.length} writers report that they erased its keys${rest}`;
}

async function verifyEpochs(options: CommonOptions): Promise<void> {
  const { network } = await loadNewestTrust(options);
  const lineage = lineageOf(network);
  if (options.output === "json")
    return printJson({
      ok: true,
      epoch: network.epoch,
      group: network.group,
      steps: lineage.length - 1,
    });
  for (const successor of lineage.slice(1)) {
    const refounded = successor.parent?.at.refounded;
    if (refounded !== undefined) {
      const at = new Date(refounded.timeMs).toISOString();
      printLine(
        `epoch ${successor.epoch}: refounded at ${at} from leaf ${successor.parent?.at.size}, by ${refounded.signers.length} administrator${refounded.signers.length === 1 ? "" : "s"}: the previous committee was lost`,
      );
      continue;
    }
    printLine(
      `epoch ${successor.epoch}: recorded in the transparency log at leaf ${successor.parent?.at.size}, which ${successor.parent?.network.quorum} of the ${successor.parent?.network.writers.length} previous writers cosigned`,
    );
  }
  printLine(`epoch ${network.epoch} follows from the genesis`);
}
