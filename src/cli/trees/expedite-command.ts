import type { Command } from "commander";
import { checkTree } from "../../app/client/view/index.ts";
import { expeditedTree } from "../../app/client/waiting-period/index.ts";
import { pc } from "../lib/colours.ts";
import { openClient } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import { publishText } from "./publish-text.ts";
import { type ReadOptions, withReadOptions } from "./reading.ts";

/** `smalti expedite`: ends the waiting period of one tree up to a height, on every mirror. */
export function expediteCommand(program: Command): void {
  withReadOptions(
    program
      .command("expedite <tree>")
      .description("let a tree's updates so far skip the waiting period"),
  )
    .option("--key <file>", "key file of a publisher that may write the tree `expedited`")
    .action(expedite);
}

async function expedite(tree: string, options: ReadOptions): Promise<void> {
  checkTree(tree);
  const { trust, client } = await openClient(options);
  const head = await client.newestHead();
  const chosen = options.height === undefined ? head : await client.head(options.height);
  await client.entry(chosen, tree, "");
  const { height } = chosen;
  const path = `${tree}/${height}`;
  if (!(await client.leaves(head, expeditedTree)).has(path))
    await publishText({ trust, client, head }, { tree: expeditedTree, path, text: "" }, options);
  if (options.output === "json") return printJson({ tree, height });
  printLine(`${pc.green("expedited")} all updates of ${tree} up to height ${height}`);
}
