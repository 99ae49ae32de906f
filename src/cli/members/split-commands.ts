import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { provenSplit, type Split } from "../../app/client/administration/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { loadConfig } from "../../app/host/config/index.ts";
import {
  call,
  type Endpoint,
  joinSplitEndpoint,
  type NoParams,
  proposeSplitEndpoint,
  type SplitsResponse,
  splitsEndpoint,
} from "../../app/shared/api/index.ts";
import { ConfigError, withSplit } from "../../app/shared/genesis/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { describeGroup, networkAfterSplit } from "../../core/split/index.ts";
import { readUserText, replaceFile } from "../../io/files/index.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  genesisPath,
  homeDirectory,
  selectServers,
  withHome,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { rejoin } from "./rejoin.ts";

/** Commands for the worst case: no side has a quorum any more, and each operator chooses a group to continue with. */
export function splitCommands(program: Command): void {
  const split = program
    .command("split")
    .description(
      "split the writers into two networks when consensus has stopped permanently (experimental)",
    );
  withOutput(
    withHome(
      split
        .command("propose")
        .description(
          "propose two groups, based on the writers' opinions of one another, and agree to that plan",
        ),
    ),
  )
    .option(
      "--with <writer>",
      "put this host into that writer's group, unless it is in conflict with a member of it",
    )
    .action(propose);
  withOutput(
    withTrust(
      split
        .command("show")
        .description(
          "list the proposed plans, the writers that agreed to them, and the resulting groups",
        ),
    ),
  ).action(show);
  withOutput(
    withHome(split.command("join [plan]").description("agree to a plan, as this host's operator")),
  )
    .option(
      "--file <file>",
      "file with a plan that this host has not received (from split show -o json)",
    )
    .action(joinPlan);
  withOutput(
    withTrust(
      split
        .command("follow <group>")
        .description("continue with one of the groups: rewrites the local genesis file"),
    ),
  ).action(follow);
  withOutput(
    withTrust(
      split
        .command("rejoin")
        .description("submit to this group what the other one published since the split"),
    ),
  )
    .requiredOption("--other <url>", "URL of a host of the other group")
    .action(rejoin);
}

function coded(code: string, message: string): Error {
  return new CodedError(code, message);
}

async function postToAdminPort<T>(
  options: CommonOptions,
  endpoint: Endpoint<NoParams, T>,
  body: object,
): Promise<T> {
  return callAdminPort(options, endpoint, { body: JSON.stringify(body) });
}

async function propose(options: CommonOptions & { readonly with?: string }): Promise<void> {
  const body = options.with === undefined ? {} : { with: options.with };
  const { id } = await postToAdminPort(options, proposeSplitEndpoint, body);
  if (options.output === "json") return printJson({ plan: id });
  printLine(`proposed plan ${id.slice(0, 16)}, and this host agrees to it`);
  printLine("it takes effect only once all writers of a side agree; their operators run:");
  printLine(`  smalti split join ${id.slice(0, 16)}`);
}

async function joinPlan(
  plan: string | undefined,
  options: CommonOptions & { readonly file?: string },
): Promise<void> {
  if ((plan === undefined) === (options.file === undefined))
    throw new ConfigError("USAGE", "split join takes the id of a plan, or --file");
  const body =
    options.file === undefined
      ? { plan: await resolvePlanId(plan ?? "", options) }
      : { wire: await readPlanFile(options.file) };
  const { id } = await postToAdminPort(options, joinSplitEndpoint, body);
  if (options.output === "json") return printJson({ plan: id });
  printLine(
    `this host agrees to plan ${id.slice(0, 16)}, and signs it once all writers of its side agree`,
  );
  printLine("follow the progress with: smalti split show");
}

/** Reads a plan from the output of `split show -o json`, or from a file with the plan alone. */
async function readPlanFile(file: string): Promise<string> {
  const text = await readUserText(file);
  try {
    const json = JSON.parse(text) as { plans?: { wire?: string }[]; wire?: string };
    const wire = json.wire ?? json.plans?.[0]?.wire;
    if (typeof wire === "string") return wire;
  } catch {
    // Not JSON: the file holds the plan alone.
  }
  return text.trim();
}

async function resolvePlanId(text: string, options: CommonOptions): Promise<string> {
  const config = await loadConfig(homeDirectory(options));
  const { plans } = await call(`http://${config.http.listen}`, splitsEndpoint, {});
  const { id } = findByIdPrefix(plans, text, {
    idOf: (plan) => plan.id,
    what: "plan on this host",
    next: "pass one from another host with --file",
  });
  return id;
}

// ── queries ──

/** Merges the reports of all servers, without duplicate plans or groups. Only groups are verified. */
async function collectSplits(options: CommonOptions): Promise<{
  readonly trust: EpochTrust;
  readonly plans: SplitsResponse["plans"];
  readonly splits: readonly Split[];
}> {
  const trust = await loadNewestTrust(options, { mayBeStale: true });
  const responses = await Promise.allSettled(
    selectServers(options, trust).map((server) =>
      call(server, splitsEndpoint, {}, { timeoutMs: 3000 }),
    ),
  );
  const reports = responses.flatMap((response) =>
    response.status === "fulfilled" ? response.value : [],
  );
  const plans = new Map<string, SplitsResponse["plans"][0]>();
  for (const plan of reports.flatMap((report) => report.plans)) {
    const known = plans.get(plan.id);
    if ((known?.signed.length ?? 0) <= plan.signed.length) plans.set(plan.id, plan);
  }
  const splits = new Map<string, Split>();
  for (const row of reports.flatMap((report) => report.groups)) {
    const split = provenSplit(row, trust);
    if (split.ok) splits.set(split.value.group.group, split.value);
  }
  return { trust, plans: [...plans.values()], splits: [...splits.values()] };
}

async function show(options: CommonOptions): Promise<void> {
  const { trust, plans, splits } = await collectSplits(options);
  const groups = splits.map(({ group, parent }) => describeGroup(group, parent));
  if (options.output === "json") return printJson({ network: trust.network.group, plans, groups });
  if (plans.length === 0 && groups.length === 0) return printLine("no split is proposed");
  if (plans.length > 0)
    printTable(
      ["plan", "begins at height", "one side", "the other side", "agreed", "signed"],
      plans.map((plan) => [
        plan.id.slice(0, 16),
        String(plan.height),
        plan.sides[0]?.join(" ") ?? "",
        plan.sides[1]?.join(" ") ?? "",
        plan.joining.join(" "),
        plan.signed.join(" "),
      ]),
    );
  if (groups.length === 0) return;
  printLine("\ngroups, proven by the signatures of all their members:");
  printTable(
    ["group", "members", "begins at height", "here"],
    groups.map(({ group, members, height }) => [
      group.slice(0, 16),
      members.map(({ name }) => name).join(" "),
      String(height),
      group === trust.network.group ? pc.green("followed") : "",
    ]),
  );
  printLine("no host switches on its own; choose a group with: smalti split follow GROUP");
}

// ── choosing a group ──

async function follow(text: string, options: CommonOptions): Promise<void> {
  const { trust, splits } = await collectSplits(options);
  const chosen = findByIdPrefix(splits, text, {
    idOf: ({ group }) => group.group,
    what: "proven group",
    next: "list them with: smalti split show",
  });
  const { group, plan, wire } = chosen.group;
  if (group === trust.network.group) return printLine(`already following ${group.slice(0, 16)}`);
  const file = genesisPath(options);
  if (chosen.parent !== trust.network)
    throw coded(
      "WRONG_GROUP",
      `${file} follows ${trust.network.group.slice(0, 16)}, from which ${group.slice(0, 16)} did not split; start from the genesis before the split`,
    );
  const fraction = networkAfterSplit(chosen.parent, chosen.group);
  if (!fraction.ok) throw coded(fraction.error.code, fraction.error.detail);
  const before = await readUserText(file);
  await writeFile(`${file}.before-${group.slice(0, 16)}`, before, { flag: "wx" }).catch(
    () => undefined,
  );
  await replaceFile(file, withSplit(before, wire, trust.hops), { mode: 0o644 });
  const names = fraction.value.writers.map(({ name }) => name);
  if (options.output === "json") return printJson({ group, genesis: file, members: names });
  printLine(
    `${file} now follows ${group.slice(0, 16)}: ${names.join(", ")}, from height ${plan.parent.height} on`,
  );
  printStderr(
    pc.dim("the previous genesis is saved next to it; a running host must be restarted to follow"),
  );
}
