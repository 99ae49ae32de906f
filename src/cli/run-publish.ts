import { reportFailure } from "./lib/failure.ts";
import { parse } from "./program.ts";
import { publishCommand } from "./trees/publish-commands.ts";

/** Runs `publish`, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, publishCommand).catch(async (error) => {
    process.exitCode = await reportFailure(error);
  });
}
