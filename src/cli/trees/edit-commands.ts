// `rm`, `cp` and `rollback`. Each is an ordinary update whose content the writers already have.

import type { Command } from "commander";
import { copyUpdate, removalUpdate, rollbackUpdate } from "../../app/client/update/index.ts";
import { withOutput, withTrust } from "../lib/context.ts";
import { gpgKeyOption } from "../lib/gpg-key-flag.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { withFilter } from "./filter-flags.ts";
import { runUpdate, type UpdateFlags } from "./run-update.ts";

function withEditOptions(command: Command): Command {
  return withOutput(withTrust(command))
    .option("--key <file>", "key file of the publisher")
    .option("--dry-run", "show what would change")
    .addOption(maxDeleteOption())
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file");
}

/** `smalti rm`: removes files and directories. */
export function rmCommand(program: Command): void {
  withEditOptions(program.command("rm <targets...>"))
    .description("remove files or directories, each a TREE/PATH; earlier heights keep them")
    .addOption(gpgKeyOption())
    .action((targets: readonly string[], options: UpdateFlags) =>
      runUpdate(removalUpdate(targets, options), options),
    );
}

/** `smalti cp`: copies within the network. */
export function cpCommand(program: Command): void {
  withFilter(withEditOptions(program.command("cp <source> <target>")))
    .description("copy TREE[@HEIGHT]/PATH to TREE/PATH, without transferring content")
    .option("--delete", "delete files of the target that are not in the source")
    .action((source: string, target: string, options: UpdateFlags) =>
      runUpdate(copyUpdate(source, target, options), options),
    );
}

/** `smalti rollback`: publishes an earlier version again. */
export function rollbackCommand(program: Command): void {
  withFilter(withEditOptions(program.command("rollback <target> <height>")))
    .description("restore TREE or TREE/PATH from an earlier height or a snapshot, as a new height")
    .addOption(gpgKeyOption())
    .action((target: string, at: string, options: UpdateFlags) =>
      runUpdate(rollbackUpdate(target, at, options), options),
    );
}
