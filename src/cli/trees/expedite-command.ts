import type { Command } from "commander";
import { compareTrees } from "../../app/client/publish/index.ts";
import type { MirrorClient } from "../../app/client/verify/index.ts";
import { checkTree } from "../../app/client/view/index.ts";
import { expeditedTree, VerifiedHistory } from "../../app/client/waiting-period/index.ts";
import { messageOf } from "../../core/base/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { pc } from "../lib/colours.ts";
import { openClient, secondsFlag } from "../lib/context.ts";
import { printJson, printLine, printLines, printStderr } from "../lib/output.ts";
import { publishText } from "./publish-text.ts";
import { type ReadOptions, withReadOptions } from "./reading.ts";

type ExpediteFlags = ReadOptions & { readonly period: string; readonly dryRun?: true };

interface Released {
  readonly path: string;
  readonly change: "added" | "changed" | "deleted";
}

/** The changes that are listed without `--dry-run`. */
const listedMax = 50;

/** `smalti expedite`: ends the waiting period of one tree up to a height, on every mirror. */
export function expediteCommand(program: Command): void {
  withReadOptions(
    program
      .command("expedite <tree>")
      .description("let a tree's updates so far skip the waiting period"),
  )
    .option("--key <file>", "key file of a publisher that may write the tree `expedited`")
    .option("--period <time>", "list what a mirror with this waiting period gets early", "7d")
    .option("--dry-run", "only list that")
    .action(expedite);
}

async function expedite(tree: string, options: ExpediteFlags): Promise<void> {
  checkTree(tree);
  const { dryRun: isDryRun = false, period } = options;
  const periodMs = Math.max(1, 1000 * Math.min(secondsFlag(period), 2 ** 32));
  const { trust, client } = await openClient(options);
  const head = await client.newestHead();
  const chosen = options.height === undefined ? head : await client.head(options.height);
  await client.entry(chosen, tree, "");
  const shown = await new VerifiedHistory(client).view(head, periodMs).heightOf(tree);
  // An urgent fix must not wait for a height that no host keeps.
  const released = await changesSince(shown, { client, chosen, tree }).catch((error: unknown) => {
    if (isDryRun) throw error;
    printStderr(`warning: cannot list what this releases: ${messageOf(error)}`);
  });
  const { height } = chosen;
  const path = `${tree}/${height}`;
  if (!isDryRun && !(await client.leaves(head, expeditedTree)).has(path))
    await publishText({ trust, client, head }, { tree: expeditedTree, path, text: "" }, options);
  if (options.output === "json") return printJson({ tree, height, released: released ?? null });
  if (released !== undefined) await printReleased(released, options);
  printLine(
    `${isDryRun ? "would expedite" : pc.green("expedited")} all updates of ${tree} up to height ${height}`,
  );
}

async function changesSince(
  height: number,
  {
    client,
    chosen,
    tree,
  }: { readonly client: MirrorClient; readonly chosen: VerifiedHead; readonly tree: string },
): Promise<readonly Released[]> {
  if (height >= chosen.height) return [];
  const before = await client.rootOf(height === 0 ? undefined : await client.head(height), tree);
  const released: Released[] = [];
  for await (const batch of compareTrees(client, {
    before,
    after: await client.rootOf(chosen, tree),
  }))
    for (const { path, before: was, after } of batch)
      released.push({
        path,
        change: was === undefined ? "added" : after === undefined ? "deleted" : "changed",
      });
  return released;
}

async function printReleased(
  released: readonly Released[],
  { dryRun, period }: ExpediteFlags,
): Promise<void> {
  const listed = dryRun ? released : released.slice(0, listedMax);
  await printLines(listed.map(({ path, change }) => `${change.padEnd(7)} ${path}`));
  if (listed.length < released.length) printLine(`and ${released.length - listed.length} more`);
  printLine(
    `changes that a mirror with a waiting period of ${period} gets early: ${released.length}`,
  );
}
