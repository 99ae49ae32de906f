import { tellFailure } from "./failure.ts";
import { parse } from "./program.ts";
import { publishCommand } from "./trees/publish-commands.ts";
import { fileCommands } from "./trees/tree-commands.ts";

/** Runs a verb that publishes or reads trees, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, args[0] === "publish" ? publishCommand : fileCommands).catch(async (error) => {
    process.exitCode = await tellFailure(error);
  });
}
