import { commandFor } from "./command-table.ts";
import { addHelp, topicText } from "./help.ts";
import { parse } from "./program.ts";

/** Runs one command, and sets the exit code of the process. */
export async function run(args: readonly string[]): Promise<void> {
  const topic = args[0] === "help" ? topicText(args[1] ?? "", process.stdout.columns) : undefined;
  if (topic !== undefined) return void process.stdout.write(topic);
  if (args[0] === "help" && /^(?!help$)[a-z]/.test(args[1] ?? "") && !commandFor(args))
    return run(args.slice(1, 2));
  if (args[0] === "help" && args.length > 2)
    return run([
      ...args.slice(1).filter((word) => /^[a-z]/.test(word) && word !== "help"),
      "--help",
    ]);
  try {
    const command = commandFor(args);
    await parse(args, command === undefined ? addHelp : await command.load());
  } catch (error) {
    // Imported lazily: it loads most of the client, which help and usage errors do not need.
    const { reportFailure } = await import("./lib/failure.ts");
    process.exitCode = await reportFailure(error);
  }
}
