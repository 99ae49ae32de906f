import { Command, CommanderError } from "commander";
// Not through the room's index.ts: see main.ts.
import { version } from "../app/config/version.ts";
import { exitCodes } from "./exit-codes.ts";
import { addOverview } from "./overview.ts";
import { printable } from "./printable.ts";
import { modulesFor } from "./verbs.ts";

/** Runs one command, and sets the exit code of the process. */
export async function run(args: readonly string[]): Promise<void> {
  try {
    const program = await programFor(args);
    await program.parseAsync(args, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError)
      process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
    else {
      // Loaded only here: it needs most of the client, which help and usage errors do without.
      const { tellFailure } = await import("./failure.ts");
      process.exitCode = await tellFailure(error);
    }
  }
}

async function programFor(args: readonly string[]): Promise<Command> {
  const program = new Command("smalti")
    .description("a mirror network that nobody has to trust")
    .version(version)
    // Usage errors repeat arguments, and those may be file names that somebody else chose.
    .configureOutput({ writeErr: (text) => process.stderr.write(printable(text)) })
    .enablePositionalOptions()
    .addHelpText(
      "after",
      "\nExit codes: 0 ok, 1 error, 2 usage, 3 verification failed, 4 stale, 5 no quorum, 6 misbehaviour proven, 7 incomplete, 8 storage, 9 conflict",
    );
  const modules = modulesFor(args);
  if (modules.length === 0) addOverview(program);
  for (const { load } of modules) (await load())(program);
  onUsageErrors(program, program.name());
  return program;
}

/** Makes usage errors throw, after one line that says where the help is. The help itself would hide the error. */
function onUsageErrors(command: Command, name: string): void {
  command.exitOverride().showHelpAfterError(`for help: ${name} --help`);
  for (const child of command.commands) onUsageErrors(child, `${name} ${child.name()}`);
}
