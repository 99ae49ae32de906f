import { reportFailure } from "./lib/failure.ts";
import { parse } from "./program.ts";
import { fileCommands } from "./trees/file-commands.ts";

/** Runs `ls`, `cat` or `get`, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, fileCommands).catch(async (error) => {
    process.exitCode = await reportFailure(error);
  });
}
