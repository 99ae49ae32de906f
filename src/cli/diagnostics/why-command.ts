import type { Command } from "commander";
import { HttpWay, RegisterClient } from "../../app/client/registers/index.ts";
import { type EpochTrust, listEmbargoes } from "../../app/client/trees/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { CodedError, isDigest } from "../../core/base/index.ts";
import { unsealedTreeName } from "../../core/mirror/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, serversOf, withOutput, withTrust } from "../lib/context.ts";
import { note, say, sayJson } from "../lib/output.ts";
import { epochReport, newestTrust } from "../members/change.ts";
import { certifiedRules, unusableKeys } from "../threshold-keys/signing-obstacles.ts";
import { splitTarget } from "../trees/reading.ts";
import { isDone, outcomeOf, relationOf, type Way, wayOf } from "./before.ts";
import { embargoText, isClosed } from "./secret-findings.ts";
import { embargoProblems } from "./stuck-releases.ts";
import { aboutUpdate, type Explained, type Reason, settledReports } from "./waiting.ts";

/** `smalti why`: what an update, a change, a tree or a register waits for. */
export function whyCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("why <what>")
        .description(
          "say what something waits for: an update or a change (its id), TREE, or ref:NAME",
        ),
    ),
  )
    .option("--before <id>", "compare with another update: which one can have caused the other")
    .action(why);
}

interface WhyOptions extends CommonOptions {
  readonly before?: string;
}

async function why(what: string, options: WhyOptions): Promise<void> {
  const trust = await newestTrust(options);
  if (options.before !== undefined) return compare([what, options.before], trust, options);
  const found = await explained(what, trust, options);
  if (options.output === "json") return sayJson(found);
  for (const { what: one, reasons } of found) {
    say(reasons.length === 0 ? pc.green(one) : `${pc.yellow(one)}, and waits:`);
    for (const { why: reason, next } of reasons) {
      say(`- ${reason}`);
      if (next !== undefined) say(`  ${next}`);
    }
  }
}

async function explained(
  what: string,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<readonly Explained[]> {
  if (what.startsWith("ref:")) return [await aboutRegister(what.slice("ref:".length), trust)];
  const waiting = await settledReports(trust);
  if (!waiting.isSettled)
    note("smalti: much is changing at the moment; some of this may be over already");
  const { tree } = splitTarget(what);
  const servers = serversOf(options, trust);
  const updates = waiting.updates.filter(
    (update) => update.tree === tree || isNamed(update.id, what) || isNamed(update.embargo, what),
  );
  const open = [...(await aboutEmbargoes(what, trust, servers))];
  // Writers that are behind still list what is done.
  for (const one of updates)
    if (!(await isDone(one.id, trust.network))) open.push(aboutUpdate(one, waiting));
  if (open.length > 0) return open;
  if (/^[0-9a-f]{8,64}$/.test(what)) {
    const found = (await aboutChange(what, trust, options)) ?? (await finished(what, trust));
    if (found !== undefined) return [found];
    throw new CodedError(
      "NOT_FOUND",
      `nothing that waits has an id that begins with ${what}; what is done needs its whole id`,
    );
  }
  const rules = (await certifiedRules(trust, servers).catch(() => [])).filter(
    ({ rule }) => rule.tree === tree,
  );
  const keys = await unusableKeys(rules, trust, servers);
  const reasons = keys.map(({ why, next }) => ({ why, next }));
  if (reasons.length > 0)
    return [{ what: `any new update of ${tree} that needs a signature is accepted`, reasons }];
  return [{ what: `no update of ${tree} waits; see: smalti log ${tree}`, reasons: [] }];
}

const isNamed = (id: string | undefined, prefix: string): boolean =>
  prefix.length >= 8 && id?.startsWith(prefix) === true;

/** The closed embargoes of a tree, or the one with this id. */
async function aboutEmbargoes(
  what: string,
  trust: EpochTrust,
  servers: readonly string[],
): Promise<readonly Explained[]> {
  const { tree } = splitTarget(what);
  const closed = (await listEmbargoes(trust, servers)).filter(
    (row) => isClosed(row) && (unsealedTreeName(row.tree) === tree || isNamed(row.id, what)),
  );
  const problems = await embargoProblems(closed, trust, servers);
  return closed.map((row) => {
    const until = row.mayAppear
      ? `until ${new Date(row.untilMs).toISOString()}, and until ${row.needs} writers have revealed their shares`
      : "until its publisher may write the tree again";
    const stuck = problems.filter(({ id, isStuck }) => id === row.id && isStuck);
    const reasons = stuck.map(({ why, next }) => ({
      why: `it is stuck: ${why}`,
      ...(next === undefined ? {} : { next }),
    }));
    return { what: `${embargoText(row)} is sealed`, reasons: [{ why: until }, ...reasons] };
  });
}

/** Says which of two updates can have caused the other. */
async function compare(
  ids: readonly [string, string],
  trust: EpochTrust,
  options: CommonOptions,
): Promise<void> {
  const [a, b] = ids;
  if (!isDigest(a) || !isDigest(b))
    throw new ConfigError(
      "USAGE",
      "compare two updates by their whole ids; see: smalti log -o json",
    );
  const [one, other] = [await wayOf(a, trust.network), await wayOf(b, trust.network)];
  const { relation, chain } = await relationOf(one, other, trust);
  if (options.output === "json") return sayJson({ relation, chain, ways: [one, other] });
  const [first, last] = relation === "after" ? [b, a] : [a, b];
  const names = [first.slice(0, 16), last.slice(0, 16)] as const;
  if (relation === "together") return say(`one block has both, ${names.join(" and ")}`);
  say(
    relation === "concurrent"
      ? `concurrent: the writer of neither had seen the other one, ${names.join(" and ")}`
      : `${names[0]} happened before ${names[1]}, whose writer had seen it`,
  );
  if (chain.length > 0) say(`through the blocks of ${chain.join(", ")}`);
}

/** The steps of an update that is done, with the writer that it waited for last. */
function stepsText({ steps, doneMs, endedBy }: Way): readonly string[] {
  const [first] = steps;
  if (first === undefined) return [];
  const after = (atMs: number): string => `+${((atMs - first.atMs) / 1000).toFixed(3)} s`;
  const held = steps.filter(({ what }) => what === "held");
  return [
    `${new Date(first.atMs).toISOString()} accepted through ${first.by}`,
    ...held.map(({ by, atMs }) => `${after(atMs)} ${by} holds all of it`),
    `${after(doneMs)} done${endedBy === undefined ? "" : `; ${endedBy} was the last that it waited for`}`,
  ];
}

/** Says what became of an update or a change, as most writers tell it; `undefined` if none with this id is done. */
async function finished(id: string, { network }: EpochTrust): Promise<Explained | undefined> {
  const done = isDigest(id) ? await outcomeOf(id, network) : undefined;
  if (done === undefined || !isDigest(id)) return undefined;
  const way = await wayOf(id, network).catch(() => undefined);
  const told = way === undefined ? [] : stepsText(way);
  return { what: [`it is done: ${done}`, ...told].join("\n"), reasons: [] };
}

// ── changes by administrators ──

async function aboutChange(
  text: string,
  trust: EpochTrust,
  options: CommonOptions,
): Promise<Explained | undefined> {
  const { proposals, planned, joining, nowMs } = await epochReport(options, trust);
  const proposal = proposals.find(({ id }) => id.startsWith(text));
  if (proposal !== undefined) {
    const hours = Math.max(0, (proposal.untilMs - nowMs) / 3_600_000).toFixed(1);
    const why = `for ${proposal.missing} more signatures of administrators, at most ${hours} h longer`;
    const next = `smalti member sign ${proposal.id.slice(0, 16)} --sign-with FILE`;
    return { what: `"${proposal.change}" is proposed`, reasons: [{ why, next }] };
  }
  const plan = planned.find(({ id }) => id.startsWith(text));
  if (plan === undefined) return undefined;
  const late = joining.filter(({ isReady }) => !isReady).map(({ name }) => name);
  const reasons: Reason[] = [
    { why: "until the epoch ends", next: "smalti epoch end --sign-with FILE" },
  ];
  if (plan.impossible !== undefined)
    reasons.push({ why: `it is impossible now: ${plan.impossible}` });
  else if (plan.waits === true && late.length > 0)
    reasons.push({
      why: `until ${late.join(", ")} have all data; the epoch would end without them`,
    });
  return { what: `"${plan.change}" is planned`, reasons };
}

// ── registers ──

async function aboutRegister(name: string, trust: EpochTrust): Promise<Explained> {
  const client = new RegisterClient({
    ...{ way: new HttpWay(trust), verifier: trust.verifier, timeoutMs: 3000 },
  });
  try {
    const { record } = await client.read(name);
    const said =
      record === undefined
        ? "was never written"
        : `was written ${record.at.n} times, last by ${record.at.client.slice(0, 16)}`;
    return { what: `${name} ${said}; a quorum answers`, reasons: [] };
  } catch (error) {
    if ((error as { code?: unknown }).code !== "NO_QUORUM") throw error;
    const [, ...writers] = (error as Error).message.split("\n").map((line) => line.trim());
    const reasons = writers.map((why) => ({ why }));
    return { what: `${name} cannot be read: too few writers answer`, reasons };
  }
}
