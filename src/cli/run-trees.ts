import { reportFailure } from "./failure.ts";
import { parse } from "./program.ts";
import { publishCommand } from "./trees/publish-commands.ts";
import { fileCommands } from "./trees/tree-commands.ts";

/** Runs `publish`, `ls`, `cat` or `get`, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, args[0] === "publish" ? publishCommand : fileCommands).catch(async (error) => {
    process.exitCode = await reportFailure(error);
  });
}
