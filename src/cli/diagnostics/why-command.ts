import type { Command } from "commander";
import { fetchEpochReport } from "../../app/client/administration/index.ts";
import type { Explanation, Reason } from "../../app/client/health/index.ts";
import {
  certifiedRules,
  compareCausally,
  describeRefusedRelease,
  embargoProblems,
  embargoText,
  explainUpdate,
  fetchOutcome,
  fetchStableReports,
  fetchTimeline,
  isDone,
  isStillEncrypted,
  observeHosts,
  unusableKeys,
} from "../../app/client/health/index.ts";
import { listEmbargoes } from "../../app/client/publish/index.ts";
import { HttpRegisterTransport, RegisterClient } from "../../app/client/registers/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import type { Timeline } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, hasCode, isDigest, messageOf } from "../../core/base/index.ts";
import { releasedTreeName } from "../../core/mirror/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, selectServers, withOutput, withTrust } from "../lib/context.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { findingText } from "../lib/print-findings.ts";

/** `smalti why`: explains what an update, a change, a tree or a register is waiting for. */
export function whyCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("why <what>")
        .description("explain a delay; pass the id of an update or a change, a tree, or ref:NAME"),
    ),
  )
    .option(
      "--before <id>",
      "id of a second update: show which of the two happened before the other",
    )
    .action(why);
}

interface WhyOptions extends CommonOptions {
  readonly before?: string;
}

async function why(target: string, options: WhyOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  if (options.before !== undefined) return compare([target, options.before], trust, options);
  const explanations = await explainWithHosts(target, trust, options);
  if (options.output === "json") return printJson(explanations);
  for (const { what: subject, reasons, isRefused } of explanations) {
    const colour = isRefused ? pc.red : pc.green;
    printLine(reasons.length === 0 ? colour(subject) : `${pc.yellow(subject)}, and is waiting:`);
    for (const { why: reason, next } of reasons) {
      printLine(`- ${reason}`);
      if (next !== undefined) printLine(`  ${next}`);
    }
  }
}

/** Adds the findings about the writers: as the cause if publishing is halted, and otherwise as warnings. */
async function explainWithHosts(
  target: string,
  trust: EpochTrust,
  options: CommonOptions,
): ReturnType<typeof explain> {
  if (target.startsWith("ref:")) return [await explainRegister(target.slice("ref:".length), trust)];
  const [specific, hosts] = await Promise.allSettled([
    explain(target, trust, options),
    observeHosts(trust, { mode: "probe", settleMs: 3000 }),
  ]);
  const findings = hosts.status === "fulfilled" ? hosts.value.findings : [];
  if (specific.status === "fulfilled" && findings.some(({ code }) => code === "publishing-halted"))
    return [...specific.value, { what: "any new update needs a quorum", reasons: findings }];
  for (const finding of findings) printStderr(findingText(finding));
  if (specific.status === "rejected") throw specific.reason;
  return specific.value;
}

async function explain(
  target: string,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<readonly (Explanation & { readonly isRefused?: true })[]> {
  const waiting = await fetchStableReports(trust);
  if (!waiting.isSettled)
    printStderr("smalti: the state is changing quickly, so this report may already be out of date");
  const { tree } = splitTarget(target);
  const servers = selectServers(options, trust);
  const updates = waiting.updates.filter(
    (update) =>
      [update.tree, releasedTreeName(update.tree)].includes(tree) ||
      matchesId(update.id, target) ||
      matchesId(update.embargo, target),
  );
  const pending = [...(await explainEmbargoes(target, trust, servers))];
  // Lagging writers still list updates that have finished.
  for (const update of updates)
    if (!(await isDone(update.id, trust.network))) pending.push(explainUpdate(update, waiting));
  if (pending.length > 0) return pending;
  if (/^[0-9a-f]{8,64}$/.test(target)) {
    const explanation =
      (await explainChange(target, trust, options)) ?? (await explainFinished(target, trust));
    if (explanation !== undefined) return [explanation];
    throw new CodedError(
      "NOT_FOUND",
      `no pending update or change has an id that starts with ${target}; for a finished one, pass the full id`,
    );
  }
  const rules = (await certifiedRules(trust, servers)).filter(({ rule }) => rule.tree === tree);
  const keys = await unusableKeys(rules, trust, servers);
  const reasons = keys.map(({ why, next }) => ({ why, next }));
  if (reasons.length > 0)
    return [{ what: `any new update of ${tree} that needs a signature is accepted`, reasons }];
  const refused = await describeRefusedRelease(tree, trust, servers);
  const idle = { what: `no update of ${tree} is pending; see: smalti log ${tree}`, reasons: [] };
  return refused === undefined ? [idle] : [idle, { what: refused, reasons: [], isRefused: true }];
}

const matchesId = (id: string | undefined, prefix: string): boolean =>
  prefix.length >= 8 && id?.startsWith(prefix) === true;

/** Explains the embargoes of a tree, or the one with this id, that are not decrypted yet. */
async function explainEmbargoes(
  target: string,
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly Explanation[]> {
  const { tree } = splitTarget(target);
  const encrypted = (await listEmbargoes(trust, servers)).filter(
    (row) =>
      isStillEncrypted(row) && (releasedTreeName(row.tree) === tree || matchesId(row.id, target)),
  );
  const problems = await embargoProblems(encrypted, trust, servers);
  return encrypted.map((row) => {
    const until =
      row.mayAppear && !row.missingApprovals
        ? `until ${new Date(row.untilMs).toISOString()}, and until ${row.needs} writers have revealed their shares`
        : "until its publisher may write the tree again, with the approvals that it has";
    const stuck = problems.filter(({ id, isStuck }) => id === row.id && isStuck);
    const reasons = stuck.map(({ why, next }) => ({
      why: `it is stuck: ${why}`,
      ...(next === undefined ? {} : { next }),
    }));
    return { what: `${embargoText(row)} is encrypted`, reasons: [{ why: until }, ...reasons] };
  });
}

/** Prints which of two updates may have caused the other. */
async function compare(
  ids: readonly [string, string],
  trust: EpochTrust,
  options: CommonOptions,
): Promise<void> {
  const [a, b] = ids;
  if (!isDigest(a) || !isDigest(b))
    throw new ConfigError(
      "USAGE",
      "--before needs the full ids of both updates; list them with: smalti log -o json",
    );
  const timelineA = await fetchTimeline(a, trust.network);
  const timelineB = await fetchTimeline(b, trust.network);
  const { relation, chain } = await compareCausally(timelineA, timelineB, trust);
  if (options.output === "json")
    return printJson({ relation, chain, ways: [timelineA, timelineB] });
  const [first, last] = relation === "after" ? [b, a] : [a, b];
  const names = [first.slice(0, 16), last.slice(0, 16)] as const;
  if (relation === "together")
    return printLine(`both are in the same block: ${names.join(" and ")}`);
  printLine(
    relation === "concurrent"
      ? `concurrent: neither update's writer had seen the other update: ${names.join(" and ")}`
      : `${names[0]} happened before ${names[1]}, whose writer had seen it`,
  );
  if (chain.length > 0) printLine(`through the blocks of ${chain.join(", ")}`);
}

/** Formats the timeline of a finished update, with the last writer that it waited for. */
function stepsText({ steps, doneMs, endedBy }: Timeline): readonly string[] {
  const [first] = steps;
  if (first === undefined) return [];
  const after = (atMs: number): string => `+${((atMs - first.atMs) / 1000).toFixed(3)} s`;
  const held = steps.filter(({ what }) => what === "held");
  return [
    `${new Date(first.atMs).toISOString()} accepted through ${first.by}`,
    ...held.map(({ by, atMs }) => `${after(atMs)} ${by} stored all content`),
    `${after(doneMs)} done${endedBy === undefined ? "" : `; ${endedBy} was the last writer that it waited for`}`,
  ];
}

/**
 * Explains the outcome of an update or a change, as `f + 1` writers report it; `undefined` if none with this id has
 * finished.
 */
async function explainFinished(
  id: string,
  { network }: EpochTrust,
): Promise<Explanation | undefined> {
  const outcome = isDigest(id) ? await fetchOutcome(id, network) : undefined;
  if (outcome === undefined || !isDigest(id)) return undefined;
  const timeline = await fetchTimeline(id, network).catch(() => undefined);
  const steps = timeline === undefined ? [] : stepsText(timeline);
  return { what: [`it is done: ${outcome}`, ...steps].join("\n"), reasons: [] };
}

// ── changes by administrators ──

async function explainChange(
  text: string,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<Explanation | undefined> {
  const { proposals, planned, joining, nowMs } = await fetchEpochReport(sourcesOf(options, trust));
  const proposal = proposals.find(({ id }) => id.startsWith(text));
  if (proposal !== undefined) {
    const hours = Math.max(0, (proposal.untilMs - nowMs) / 3_600_000).toFixed(1);
    const why = `for ${proposal.missing} more administrator signatures; the proposal expires in ${hours} h`;
    const next = `smalti member sign ${proposal.id.slice(0, 16)} --sign-with FILE`;
    return { what: `"${proposal.change}" is proposed`, reasons: [{ why, next }] };
  }
  const plan = planned.find(({ id }) => id.startsWith(text));
  if (plan === undefined) return undefined;
  const unready = joining.filter(({ isReady }) => !isReady).map(({ name }) => name);
  const reasons: Reason[] = [
    { why: "until the epoch ends", next: "smalti epoch end --sign-with FILE" },
  ];
  if (plan.impossible !== undefined)
    reasons.push({ why: `it cannot be applied now: ${plan.impossible}` });
  else if (plan.waits === true && unready.length > 0)
    reasons.push({
      why: `until ${unready.join(", ")} have caught up; if the epoch ended now, they would not join`,
    });
  return { what: `"${plan.change}" is planned`, reasons };
}

// ── registers ──

async function explainRegister(name: string, trust: EpochTrust): Promise<Explanation> {
  const client = new RegisterClient({
    way: new HttpRegisterTransport(trust),
    verifier: trust.verifier,
    timeoutMs: 3000,
  });
  try {
    const { record } = await client.read(name);
    const summary =
      record === undefined
        ? "was never written"
        : `was written ${record.at.n} times, last by ${record.at.client.slice(0, 16)}`;
    return { what: `${name} ${summary}; a quorum responds`, reasons: [] };
  } catch (error) {
    if (!hasCode(error, "NO_QUORUM")) throw error;
    const [, ...writers] = messageOf(error)
      .split("\n")
      .map((line) => line.trim());
    const reasons = writers.map((why) => ({ why }));
    return { what: `${name} cannot be read: too few writers respond`, reasons };
  }
}
