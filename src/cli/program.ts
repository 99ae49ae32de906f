import { Command, CommanderError } from "commander";
// Bypasses the module's index.ts: see main.ts.
import { version } from "../app/host/config/version.ts";
import { exitCodes } from "./lib/exit-codes.ts";
import { describeKeySources, refuseSharedInput } from "./lib/key-sources.ts";
import { refuseIdleOptions } from "./lib/option-rules.ts";
import { printable } from "./lib/printable.ts";
import { redactSecrets } from "./lib/redact.ts";

/**
 * Runs one of the commands that `define` adds. Sets the process's exit code after help and usage errors, and throws
 * other failures.
 */
export async function parse(
  args: readonly string[],
  define: (program: Command) => void,
): Promise<void> {
  const program = new Command("smalti")
    .version(version)
    // Usage errors repeat arguments, which may be file names from an untrusted source.
    .configureOutput({ writeErr: (text) => process.stderr.write(printable(redactSecrets(text))) })
    .enablePositionalOptions();
  define(program);
  describeKeySources(program);
  program.hook("preAction", (_, command) => {
    refuseSharedInput(command);
    refuseIdleOptions(command);
  });
  onUsageErrors(program, program.name());
  await program.parseAsync(args, { from: "user" }).catch((error: unknown) => {
    if (!(error instanceof CommanderError)) throw error;
    process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
  });
}

/** Makes usage errors throw, after one line that points to the help. Printing the whole help would bury the error. */
function onUsageErrors(command: Command, name: string): void {
  command.exitOverride().showHelpAfterError(`for help: ${name} --help`);
  for (const child of command.commands) onUsageErrors(child, `${name} ${child.name()}`);
}
