import type { Command } from "commander";
import { type LoadedKey, loadKeyFile } from "../../io/files/index.ts";
import { type CommonOptions, loadRoleKey, withOutput, withTrust } from "./context.ts";

/** Options of commands that administrators sign. */
export interface SignerOptions extends CommonOptions {
  /** Whether the change is a step of another command, and gets no advice. */
  readonly isQuiet?: boolean;
  /** Whether its outcome is not printed either. */
  readonly isSilent?: boolean;
  readonly signWith?: readonly string[];
}

/** Adds `--key`, which adds one file to `--sign-with`. */
export function withKeyAlias(command: Command): Command {
  return command
    .option("--key <file>", "the same as --sign-with, for one key file")
    .on("option:key", (file: string) => {
      command.setOptionValue("signWith", [...(command.opts<SignerOptions>().signWith ?? []), file]);
    });
}

/** Adds the options of a command that administrators sign. */
export function withSigners(command: Command): Command {
  return withKeyAlias(withOutput(withTrust(command))).option(
    "--sign-with <file...>",
    "key files of administrators (default: keys/administrator.json in the home directory); others can sign later with: smalti member sign ID",
  );
}

/** Loads the keys of `--sign-with`. */
export async function loadAdministratorKeys(options: SignerOptions): Promise<readonly LoadedKey[]> {
  const { signWith } = options;
  if (signWith === undefined) return [await loadRoleKey(options, "administrator")];
  return Promise.all(signWith.map((file) => loadKeyFile(file, "administrator")));
}
