import { tellFailure } from "./failure.ts";
import { parse } from "./program.ts";
import { publishCommands } from "./publish-commands.ts";
import { treeCommands } from "./tree-commands.ts";

/** Runs a verb that publishes or reads trees, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, args[0] === "publish" ? publishCommands : treeCommands).catch(async (error) => {
    process.exitCode = await tellFailure(error);
  });
}
