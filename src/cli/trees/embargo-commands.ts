import type { Command } from "commander";
import {
  changeEmbargo,
  type ListedEmbargo,
  listEmbargoes,
  receiptOf,
} from "../../app/client/trees/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { unsealedTreeName } from "../../core/mirror/index.ts";
import { embargoProblems } from "../diagnostics/stuck-releases.ts";
import { byId } from "../lib/by-id.ts";
import {
  type CommonOptions,
  clientOf,
  keyOf,
  serversOf,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { note, say, sayJson, sayTable } from "../lib/output.ts";
import { newestTrust } from "../members/change.ts";

/** Releases that are mirrored already and appear at a time. */
export function embargoCommands(program: Command): void {
  const embargo = program
    .command("embargo")
    .description("releases that all mirrors have, and that appear at a time: publish --embargo");
  withOutput(withTrust(embargo.command("ls").description("list the embargoes"))).action(list);
  withKey(
    embargo.command("lift <id>").description("let a release appear now, before its time"),
  ).action((id: string, options: CommonOptions) => change(id, options, "lift"));
  withKey(
    embargo
      .command("withdraw <id>")
      .description("remove a release that waits for its time: nothing of it appears"),
  ).action((id: string, options: CommonOptions) => change(id, options, "withdraw"));
}

const withKey = (command: Command): Command =>
  withTrust(command).option("--key <file>", "key file of a publisher who may write the whole tree");

/** What an embargo waits for. */
function stateOf({ phase, shown, needs, untilMs, mayAppear }: ListedEmbargo): string {
  const time = new Date(untilMs).toISOString();
  if (phase === "sealed")
    return mayAppear ? `appears at ${time}` : "stays closed: its publisher may not write the tree";
  if (phase === "due") return `opens: ${shown} of ${needs} writers have shown their shares`;
  if (phase === "open") return "open; the release is being published";
  if (phase === "over") return "published, or refused; its sealed content is being removed";
  return "its publisher sealed something else than a release; nothing appears";
}

async function list(options: CommonOptions): Promise<void> {
  const trust = await newestTrust(options);
  const servers = serversOf(options, trust);
  const rows = await listEmbargoes(trust, servers);
  const problems = await embargoProblems(rows, trust, servers);
  const problemsOf = ({ id }: ListedEmbargo) => problems.filter((problem) => problem.id === id);
  if (options.output === "json")
    return sayJson(
      rows.map((row) => ({
        ...row,
        problems: problemsOf(row).map(({ why, next }) => ({ why, next })),
      })),
    );
  if (rows.length === 0) return say("no release waits for its time");
  sayTable(
    ["ID", "TREE", "PUBLISHER", "STATE"],
    rows.map((row) => [
      row.id.slice(0, 16),
      unsealedTreeName(row.tree),
      row.publisher.slice(0, 16),
      problemsOf(row).some(({ isStuck }) => isStuck) ? "stuck" : stateOf(row),
    ]),
  );
  for (const { why, next } of problems) say(`\n${why}\n  ${next}`);
}

async function change(
  text: string,
  options: CommonOptions,
  what: "lift" | "withdraw",
): Promise<void> {
  const { trust, client } = await clientOf(options);
  const head = await client.newestHead();
  const writers = serversOf(options, trust);
  const { id, phase, mayAppear } = byId(await listEmbargoes(trust, writers), text, {
    idOf: (row) => row.id,
    what: "embargo",
    next: "see: smalti embargo ls",
  });
  if (what === "lift" && !mayAppear)
    throw new CodedError(
      "NOT_PERMITTED",
      "whoever published this release may not write its tree any more, so it stays closed; withdraw it, or let an administrator grant the right again",
    );
  const { signer } = await keyOf(options, "publisher");
  // The servers only say that it exists. What is signed is what the log has.
  const { tree: sealedTree } = await receiptOf(trust, writers, id);
  const { verified } = await changeEmbargo({
    ...{ trust, writers, signer, sealedTree, baseHeight: head.height },
    leaves: await client.leaves(head, sealedTree),
    // Whatever the time is, this one has passed.
    untilMs: what === "lift" ? 0 : undefined,
  });
  const tree = unsealedTreeName(sealedTree);
  say(
    what === "lift"
      ? `the writers open it now; see: smalti log ${tree}`
      : `withdrawn at height ${verified.height}: nothing of it will appear in ${tree}`,
  );
  if (what === "withdraw" && phase !== "sealed")
    note("the writers had begun to open it, so others may have read it");
}
