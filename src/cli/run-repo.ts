import { reportFailure } from "./lib/failure.ts";
import { parse } from "./program.ts";
import { repoCommands } from "./repositories/repo-commands.ts";

/** Runs `repo`, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, repoCommands).catch(async (error) => {
    process.exitCode = await reportFailure(error);
  });
}
