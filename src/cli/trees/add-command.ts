import type { Command } from "commander";
import type { PackageOptions } from "../../app/client/repository/index.ts";
import { additionUpdate } from "../../app/client/update/index.ts";
import { withOutput, withTrust } from "../lib/context.ts";
import { embargoOption, proposeOption } from "./publish-commands.ts";
import { runUpdate, type UpdateFlags } from "./run-update.ts";

/** `smalti add`: publishes packages with their indices. */
export function addCommand(program: Command): void {
  withOutput(withTrust(program.command("add <tree> <files...>")))
    .description("add .deb, .rpm, npm and Python packages to the repository at TREE or TREE/DIR")
    .option("--suite <name>", "suite of Debian packages", "stable")
    .option("--component <name>", "component of Debian packages", "main")
    .option("--key <file>", "key file of the publisher")
    .option("--dry-run", "show what would change")
    .addOption(proposeOption())
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .addOption(embargoOption())
    .action(async (target: string, files: readonly string[], flags: UpdateFlags & PackageOptions) =>
      runUpdate(await additionUpdate(files, target, flags), flags),
    );
}
