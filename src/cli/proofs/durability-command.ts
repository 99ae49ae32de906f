import type { Command } from "commander";
import { type DurabilityReport, fetchDurabilityReport } from "../../app/client/audit/index.ts";
import { checkTree } from "../../app/client/view/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { type AuditedMirror, type Copies, countCopies } from "../../core/durability/index.ts";
import { type NamedEntry, noticesTree } from "../../core/mirror/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  openClient,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";

interface DurabilityOptions extends CommonOptions {
  readonly copies: number;
  readonly mirrors?: boolean;
}

interface Row extends Copies {
  readonly path: string;
  /** How many arbitrary mirrors can be lost without losing the path. */
  readonly survives: number;
}

/** `smalti durability`: how many mirrors hold each tree, as the writers' audits show. */
export function durabilityCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("durability [tree]")
        .description("count the audited copies of each tree, or of each entry in one tree"),
    ),
  )
    .option("--copies <n>", "number of copies required; with fewer, the exit code is 7", natural, 3)
    .option("--mirrors", "also list the mirrors and their audit results")
    .action(show);
}

async function show(tree: string | undefined, options: DurabilityOptions): Promise<void> {
  if (tree !== undefined) checkTree(tree);
  const { trust, client } = await openClient(options);
  const { trees } = await client.newestHead();
  const entries =
    tree === undefined
      ? (await client.list(trees)).filter(({ name }) => name !== noticesTree)
      : await listTree(client, trees, tree);
  const report = await fetchDurabilityReport(trust, selectServers(options, trust));
  if (report.reports <= trust.network.faults.f)
    throw new CodedError(
      "NO_QUORUM",
      `only ${report.reports} of ${report.writers} writers reported their audits; at least ${trust.network.faults.f + 1} are needed. List more writers with --from`,
    );
  const rows = entries.map(({ name }): Row => {
    const copies = countCopies(
      report.mirrors,
      tree === undefined ? { tree: name } : { tree, path: name },
    );
    const path = tree === undefined ? name : `${tree}/${name}`;
    return { path, ...copies, survives: Math.max(0, copies.newest - 1) };
  });
  if (options.output === "json") printJsonReport(report, rows);
  else printReport(report, rows, options);
  if (!report.mirrors.some(({ isHeld }) => isHeld))
    throw new CodedError(
      "INCOMPLETE",
      "no mirror has passed the writers' audits yet, so no copy is known; try again in a minute",
    );
  const underReplicated = rows.filter(({ newest }) => newest < options.copies);
  if (underReplicated.length > 0)
    throw new CodedError(
      "INCOMPLETE",
      `fewer than ${options.copies} mirrors hold ${underReplicated
        .slice(0, 5)
        .map(({ path }) => path)
        .join(", ")}${underReplicated.length > 5 ? ` and ${underReplicated.length - 5} more` : ""}`,
    );
}

async function listTree(
  client: Awaited<ReturnType<typeof openClient>>["client"],
  trees: Parameters<typeof client.list>[0],
  tree: string,
): Promise<readonly NamedEntry[]> {
  const entry = (await client.list(trees)).find(({ name }) => name === tree)?.entry;
  if (entry?.kind !== "directory") throw new CodedError("NOT_FOUND", `there is no tree ${tree}`);
  return client.list(entry.root);
}

function printJsonReport(
  { network, reports, writers, mirrors }: DurabilityReport,
  rows: readonly Row[],
): void {
  printJson({
    network,
    reports,
    writers,
    copies: rows,
    mirrors: mirrors.map(({ record, ...audited }) => {
      const { url, key, trees, from, height, labels } = record;
      return { url, key, trees, from, height, labels, ...audited };
    }),
  });
}

function printReport(
  { reports, writers, mirrors }: DurabilityReport,
  rows: readonly Row[],
  { mirrors: listsMirrors }: DurabilityOptions,
): void {
  printTable(
    ["path", "copies", "with all history", "operators", "survives the loss of any"],
    rows.map(({ path, newest, past, operators, survives }) => [
      path,
      String(newest),
      String(past),
      operators === 0 ? "unknown" : String(operators),
      survives === 0 ? pc.red("none") : `${survives} mirror${survives === 1 ? "" : "s"}`,
    ]),
  );
  const held = mirrors.filter(({ isHeld }) => isHeld).length;
  printLine(
    `${reports} of ${writers} writers reported their audits: ${held} mirrors hold what they claim`,
  );
  const least = Math.min(...rows.map(({ survives }) => survives));
  if (rows.length > 0 && least > 0)
    printLine(`everything survives the loss of any ${least} mirrors`);
  if (listsMirrors === true) printMirrors(mirrors);
  else
    for (const { record, vouchers, auditors } of mirrors.filter(({ isHeld }) => !isHeld))
      printLine(
        `${pc.yellow(record.url)} does not count: only ${vouchers} of ${auditors} writers vouch for it`,
      );
}

function printMirrors(mirrors: readonly AuditedMirror[]): void {
  printTable(
    ["mirror", "holds", "from height", "vouched for by", "last passed"],
    mirrors.map(({ record, vouchers, auditors, rightS }) => [
      record.url,
      record.trees.length === 0 ? "everything" : record.trees.join(" "),
      String(record.from),
      `${vouchers} of ${auditors} writers`,
      rightS === 0 ? "never" : timeText(rightS),
    ]),
  );
}

function timeText(timeS: number): string {
  return new Date(timeS * 1000).toISOString().slice(0, 19).replace("T", " ");
}
