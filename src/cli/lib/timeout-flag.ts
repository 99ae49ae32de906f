import { type Command, Option } from "commander";
import { secondsFlag } from "./context.ts";

/**
 * Adds `--timeout`, which is parsed into seconds, and its earlier name `--patience` as a hidden alias.
 *
 * @param defaultTime - A duration such as `30s`.
 */
export function addTimeoutOption(
  command: Command,
  description: string,
  defaultTime?: string,
): void {
  const timeout = new Option("--timeout <time>", description).argParser(secondsFlag);
  if (defaultTime !== undefined) timeout.default(secondsFlag(defaultTime), defaultTime);
  command
    .addOption(timeout)
    .addOption(new Option("--patience <time>").hideHelp())
    .on("option:patience", (text: string) => command.setOptionValue("timeout", secondsFlag(text)));
}
