import { reportFailure } from "./lib/failure.ts";
import { parse } from "./program.ts";
import { addCommand } from "./repositories/add-command.ts";

/** Runs `add`, as `run.ts` would. */
export async function run(args: readonly string[]): Promise<void> {
  await parse(args, addCommand).catch(async (error) => {
    process.exitCode = await reportFailure(error);
  });
}
