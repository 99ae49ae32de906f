import type { Command } from "commander";
import { embargoProblems } from "../../app/client/health/index.ts";
import {
  fetchReceipt,
  liftEmbargo,
  listEmbargoes,
  withdrawEmbargo,
} from "../../app/client/publish/index.ts";
import type { ListedEmbargo } from "../../app/shared/api/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { releasedTreeName } from "../../core/mirror/index.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import {
  type CommonOptions,
  loadRoleKey,
  openClient,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";

/** `smalti embargo`: releases that are mirrored in encrypted form, and published at a set time. */
export function embargoCommands(program: Command): void {
  const embargo = program
    .command("embargo")
    .description("list, lift or withdraw embargoed releases (created with publish --embargo)");
  withOutput(
    withTrust(embargo.command("ls").description("list the embargoed releases and their states")),
  ).action(list);
  withKey(
    embargo.command("lift <id>").description("end an embargo early, and publish its release now"),
  ).action((id: string, options: CommonOptions) => liftOrWithdraw(id, options, "lift"));
  withKey(
    embargo
      .command("withdraw <id>")
      .description("cancel an embargoed release, so that it is never published"),
  ).action((id: string, options: CommonOptions) => liftOrWithdraw(id, options, "withdraw"));
}

const withKey = (command: Command): Command =>
  withTrust(command).option("--key <file>", "key file of a publisher who may write the whole tree");

/** Describes the phase of an embargo. */
function phaseText({ phase, shown: revealed, needs, untilMs, mayAppear }: ListedEmbargo): string {
  const time = new Date(untilMs).toISOString();
  if (phase === "sealed")
    return mayAppear
      ? `embargoed until ${time}`
      : "blocked: its publisher may no longer write the tree";
  if (phase === "due")
    return `decrypting: ${revealed} of ${needs} writers have revealed their shares`;
  if (phase === "open") return "decrypted; the release is being published";
  if (phase === "over") return "published or refused; its encrypted content is being removed";
  return "invalid: the decrypted content is not a valid update, so nothing was published";
}

async function list(options: CommonOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const servers = selectServers(options, trust);
  const rows = await listEmbargoes(trust, servers);
  const problems = await embargoProblems(rows, trust, servers);
  const problemsFor = ({ id }: ListedEmbargo) => problems.filter((problem) => problem.id === id);
  if (options.output === "json")
    return printJson(
      rows.map((row) => ({
        ...row,
        problems: problemsFor(row).map(({ why, next }) => ({ why, next })),
      })),
    );
  if (rows.length === 0) return printLine("there are no embargoed releases");
  printTable(
    ["ID", "TREE", "PUBLISHER", "STATE"],
    rows.map((row) => [
      row.id.slice(0, 16),
      releasedTreeName(row.tree),
      row.publisher.slice(0, 16),
      problemsFor(row).some(({ isStuck }) => isStuck) ? "stuck" : phaseText(row),
    ]),
  );
  for (const { why, next } of problems) printLine(`\n${why}\n  ${next}`);
}

async function liftOrWithdraw(
  text: string,
  options: CommonOptions,
  action: "lift" | "withdraw",
): Promise<void> {
  const { trust, client } = await openClient(options);
  const head = await client.newestHead();
  const writers = selectServers(options, trust);
  const {
    id,
    phase,
    mayAppear,
    missingApprovals = 0,
    untilMs,
  } = findByIdPrefix(await listEmbargoes(trust, writers), text, {
    idOf: (row) => row.id,
    what: "embargo",
    next: "see: smalti embargo ls",
  });
  if (action === "lift" && !mayAppear)
    throw new CodedError(
      "NOT_PERMITTED",
      "the publisher of this release may no longer write its tree, so it stays encrypted; withdraw it, or have an administrator grant the right again",
    );
  if (action === "lift" && missingApprovals > 0)
    throw new CodedError(
      "NOT_PERMITTED",
      "this release lacks approvals under the current grant, so it stays encrypted; withdraw it, or have an administrator restore the grant",
    );
  const { signer } = await loadRoleKey(options, "publisher");
  // The servers' list is not verified, so take the tree to sign for from the receipt.
  const { tree: sealedTree } = await fetchReceipt(trust, writers, id);
  const leaves = await client.leaves(head, sealedTree);
  const change = { trust, writers, signer, sealedTree, baseHeight: head.height, leaves };
  const tree = releasedTreeName(sealedTree);
  if (action === "lift") {
    await liftEmbargo(change);
    return printLine(
      `embargo lifted: the writers are decrypting the release; see: smalti log ${tree}`,
    );
  }
  const { verified, isChecked } = await withdrawEmbargo(change);
  const wasSealed = phase === "sealed" && (verified.state?.tsMs ?? Date.now()) < untilMs;
  const outcome =
    isChecked || wasSealed
      ? `the release will not be published in ${tree}`
      : `the release will not be published in ${tree}, unless it was already; see: smalti log ${tree}`;
  printLine(`withdrawn at height ${verified.height}: ${outcome}`);
  if (!wasSealed)
    printStderr("warning: the embargo had ended, so others may have read the release");
}
