import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { type EpochTrust, type HeldFile, holdersOf } from "../../app/client/trees/index.ts";
import { askFields } from "../../app/shared/http/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, clientOf, withOutput, withTrust } from "../lib/context.ts";
import { say, sayJson } from "../lib/output.ts";
import { natural } from "../trees/reading.ts";
import { isDone } from "./before.ts";
import { embargoText, type Finding, isNote, secretFindings } from "./secret-findings.ts";
import type { Sources } from "./secret-reports.ts";
import { skipFindings } from "./skip-findings.ts";
import {
  hopeOf,
  isStuck,
  obstaclesOf,
  type Reason,
  settledReports,
  type Waiting,
} from "./waiting.ts";

/** `smalti check`: whether the whole network keeps its promises at the moment. */
export function checkCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("check")
        .description(
          "check the whole network: a quorum serves the newest state, and nothing waits for ever",
        ),
    ),
  )
    .option("--sample <n>", "random files that a quorum must have", natural, 20)
    .action(check);
}

async function check(options: CommonOptions & { readonly sample: number }): Promise<void> {
  const { trust, client } = await clientOf(options);
  const head = await client.newestHead();
  const { height } = head;
  const { writers, quorum, faults } = trust.network;
  const asked = settledReports(trust);
  // It is awaited below.
  asked.catch(() => undefined);
  const heights = await servedHeights(trust);
  const silent = heights.flatMap((one) => (one.height === undefined ? [one.name] : []));
  const late = heights.flatMap((one) => (Number(one.height) < height ? [one.name] : []));
  const problems: Reason[] = [];
  const having = writers.length - silent.length - late.length;
  if (having < quorum)
    problems.push({
      why: `state ${height} is served by ${having} of ${writers.length} writers, and ${quorum} should have it`,
      ...(late.length === 0 ? {} : { next: `${late.join(", ")} still fetch it: smalti status` }),
    });
  if (silent.length > faults.f + faults.c)
    problems.push({ why: "nothing new can be published until more writers answer" });
  const waiting = await asked;
  const servers = writers.flatMap(({ name, http }) => (silent.includes(name) ? [] : [http]));
  const files = await holdersOf(client, head, { servers, sample: options.sample });
  const findings = await lastingFindings({ network: trust.network, servers, enough: faults.f + 1 });
  const notes = findings.filter(isNote).map(reasonOf);
  problems.push(...findings.filter((one) => !isNote(one)).map(reasonOf));
  const skipped = await skipFindings(trust, servers);
  problems.push(...skipped.problems);
  notes.push(...skipped.notes);
  problems.push(...files.flatMap((file) => lossOf(file, quorum)));
  if (silent.length <= faults.f + faults.c) problems.push(...(await stuckIn(waiting, trust)));
  problems.push(...(await obstructedIn(waiting, trust, findings)));
  if (options.output === "json")
    sayJson({ ok: problems.length === 0, height, silent, problems, notes });
  else tell({ height, silent, problems, notes });
  if (problems.length > 0)
    throw new CodedError("INCOMPLETE", "the network does not keep all of its promises now");
}

/** The height that each writer serves; `undefined` for one that does not respond. */
function servedHeights({
  network,
}: EpochTrust): Promise<readonly { readonly name: string; readonly height: number | undefined }[]> {
  return Promise.all(
    network.writers.map(async ({ name, http }) => {
      const said = await askFields(`${http}/.smalti/status.json`, { timeoutMs: 1500 }).catch(
        () => undefined,
      );
      const { height: served } = said ?? {};
      return { name, height: Number.isSafeInteger(served) ? Number(served) : undefined };
    }),
  );
}

const reasonOf = ({ why, next }: Finding): Reason => ({ why, next });

/** Time for key generation and resharing to end, and between two queries, milliseconds. */
const settleMs = { longest: 10_000, pause: 500 };

/** What is wrong with keys and embargoes. Waits a little for what a new key or epoch explains. */
async function lastingFindings(sources: Sources): Promise<readonly Finding[]> {
  for (const endMs = performance.now() + settleMs.longest; ; await sleep(settleMs.pause)) {
    const findings = await secretFindings(sources);
    const mayPass = findings.some(({ kind }) => kind === "not-received" || kind === "unfinished");
    if (!mayPass || performance.now() > endMs) return findings;
  }
}

/** Whether a file is at too few writers. Those that did not answer may have it. */
function lossOf({ path, has, lacks }: HeldFile, quorum: number): readonly Reason[] {
  if (lacks.length === 0 || has.length >= quorum) return [];
  const why = `${path} is published, and only ${has.length} of ${has.length + lacks.length} writers have it`;
  const next =
    has.length === 0
      ? "publish it again, unless a reader has it: smalti get"
      : "the others fetch it; check again later";
  return [{ why, next }];
}

/** What waits for ever, as far as the writers say. */
async function stuckIn(waiting: Waiting, { network }: EpochTrust): Promise<readonly Reason[]> {
  const told = [...waiting.writers.values()].filter((one) => one !== undefined).length;
  const problems: Reason[] =
    told < network.quorum ? [{ why: "too few writers say what waits", next: "smalti status" }] : [];
  for (const one of waiting.updates)
    if (hopeOf(one, waiting) !== "some" && !(await isDone(one.id, network)))
      problems.push({
        why: `an update of ${one.tree} waits for what nobody who answers has`,
        next: `smalti why ${one.id.slice(0, 16)}`,
      });
  return problems;
}

/** The updates that a quorum holds, and that cannot appear all the same. */
async function obstructedIn(
  reported: Waiting,
  { network }: EpochTrust,
  findings: readonly Finding[],
): Promise<readonly Reason[]> {
  // Resharing may have ended since the writers reported.
  const unusableKeys = (reported.unusableKeys ?? []).filter((key) =>
    findings.some(({ subject, kind }) => subject === key.subject && kind === key.kind),
  );
  const waiting = { ...reported, unusableKeys };
  const problems: Reason[] = [];
  for (const update of waiting.updates) {
    if (!isStuck(update, waiting) || (await isDone(update.id, network))) continue;
    const { id, tree, embargo } = update;
    const what =
      embargo === undefined
        ? `update ${id.slice(0, 16)} of ${tree}`
        : `the release of ${embargoText({ id: embargo, tree })}`;
    for (const reason of obstaclesOf(update, waiting))
      problems.push({ ...reason, why: `${what} is stuck: ${reason.why}` });
  }
  return problems;
}

function tell({
  height,
  silent,
  problems,
  notes,
}: {
  readonly height: number;
  readonly silent: readonly string[];
  readonly problems: readonly Reason[];
  readonly notes: readonly Reason[];
}): void {
  if (problems.length === 0)
    say(`${pc.green("sound")}: a quorum serves state ${height}, and nothing waits for ever`);
  for (const { why, next } of problems) {
    say(`${pc.red("problem")}: ${why}`);
    if (next !== undefined) say(`  ${next}`);
  }
  for (const { why, next } of notes) say(`${pc.yellow("note")}: ${why}\n  ${next}`);
  if (silent.length > 0)
    say(`no answer from ${silent.join(", ")}: nothing is known of what they have`);
}
