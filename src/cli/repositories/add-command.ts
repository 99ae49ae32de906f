import type { Command } from "commander";
import { type PackageOptions, readPackages } from "../../app/client/repository/index.ts";
import { additionUpdate } from "../../app/client/update/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { withOutput, withTrust } from "../lib/context.ts";
import { gpgKeyOption } from "../lib/gpg-key-flag.ts";
import { embargoOption, proposeOption } from "../trees/publish-commands.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";
import { targetToUpdate } from "./repository-target.ts";

type AddFlags = UpdateFlags &
  PackageOptions & { readonly run?: string; readonly allowHost?: readonly string[] };

/** `smalti add`: publishes packages with their indices. */
export function addCommand(program: Command): void {
  withOutput(withTrust(program.command("add <tree> [files...]")))
    .description("add .deb, .rpm, npm and Python packages to the repository at TREE or TREE/DIR")
    .option(
      "--run <command>",
      "run this command, also in a dry run, and add what it uploads: npm publish, twine upload, …",
    )
    .option(
      "--allow-host <host>",
      "let that command reach this HOST[:PORT] too; repeatable",
      (host: string, earlier: readonly string[] = []) => [...earlier, host],
    )
    .option("--skip-existing", "skip versions that exist with other bytes, instead of failing")
    .option("--suite <name>", "suite of Debian packages", "stable")
    .option("--component <name>", "component of Debian packages", "main")
    .option("--origin <text>", "set the Origin of the apt repository")
    .option("--label <text>", "set the Label of the apt repository")
    .option("--key <file>", "key file of the publisher")
    .addOption(gpgKeyOption())
    .option("--dry-run", "show what would change")
    .addOption(proposeOption())
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .addOption(embargoOption())
    .action(add);
}

async function add(argument: string, files: readonly string[], given: AddFlags): Promise<void> {
  if ((files.length === 0) === (given.run === undefined))
    throw new CodedError("USAGE", "name either package files, or a command with --run");
  if (given.allowHost !== undefined && given.run === undefined)
    throw new CodedError("USAGE", "--allow-host applies only to the command of --run");
  const [target, flags] = await targetToUpdate(argument, given);
  // Imported lazily: other additions need no server.
  if (flags.run !== undefined)
    return (await import("./add-uploads.ts")).addUploads(flags.run, target, flags);
  const packages = await readPackages(files, flags);
  return runUpdate(additionUpdate({ packages }, target, flags), flags);
}
