import { commandFor } from "./command-table.ts";
import { addHelp } from "./help.ts";
import { parse } from "./program.ts";

/** Runs one command, and sets the exit code of the process. */
export async function run(args: readonly string[]): Promise<void> {
  try {
    const command = commandFor(args);
    await parse(args, command === undefined ? addHelp : await command.load());
  } catch (error) {
    // Imported lazily: it loads most of the client, which help and usage errors do not need.
    const { reportFailure } = await import("./failure.ts");
    process.exitCode = await reportFailure(error);
  }
}
