// `rm`, `cp` and `rollback`. Each is an ordinary update whose content the writers already have.

import type { Command } from "commander";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { isPlainTreeName } from "../../core/mirror/index.ts";
import { withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import type { Compare } from "./compared.ts";
import { compareCopy, compareRemoval } from "./edit-changes.ts";
import { withFilter } from "./filter-flags.ts";
import { collectChanges, type LocalChanges } from "./local-changes.ts";
import { parseAddress, parseSource } from "./tree-address.ts";
import { type UpdateFlags, updateTree } from "./update-tree.ts";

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
    .action(remove);
}

/** `smalti cp`: copies within the network. */
export function cpCommand(program: Command): void {
  withFilter(withEditOptions(program.command("cp <source> <target>")))
    .description("copy TREE[@HEIGHT]/PATH to TREE/PATH, without transferring content")
    .option("--delete", "delete files of the target that are not in the source")
    .action((source: string, target: string, options: UpdateFlags) => {
      const to = parseAddress(target);
      return edit(to.tree, compareCopy(parseSource(source), to), options);
    });
}

/** `smalti rollback`: publishes an earlier version again. */
export function rollbackCommand(program: Command): void {
  withFilter(withEditOptions(program.command("rollback <target> <height>")))
    .description("restore TREE or TREE/PATH from an earlier height or a snapshot, as a new height")
    .action((target: string, at: string, options: UpdateFlags) => {
      const to = parseAddress(target);
      return edit(to.tree, compareCopy({ ...to, at }, { ...to, isExact: true }), {
        ...options,
        delete: true,
      });
    });
}

async function remove(targets: readonly string[], options: UpdateFlags): Promise<void> {
  const addresses = targets.map(parseAddress);
  const [tree = "", other] = new Set(addresses.map((address) => address.tree));
  if (other !== undefined)
    throw new ConfigError(
      "USAGE",
      `an update changes one tree; run rm once for ${tree}, and once for ${other}`,
    );
  checkEditable(tree);
  const paths = addresses.map(({ path }) => path);
  if (paths.includes("") && options.maxDelete !== 1 && options.dryRun !== true)
    throw new ConfigError(
      "USAGE",
      `this would remove the whole tree ${tree}; if that is intended, add --max-delete 100%`,
    );
  const flags = { ...options, delete: true, isEdit: true };
  await updateTree(tree, flags, async (remote) =>
    refuseKeptSignatures(await collectChanges(compareRemoval(addresses), remote, flags)),
  );
}

/** Without this check, `rm` would succeed and leave a file that it was told to remove. */
function refuseKeptSignatures(changes: LocalChanges): LocalChanges {
  if (changes.signatures === 0) return changes;
  changes.close();
  throw new ConfigError(
    "USAGE",
    "the writers' signatures stay as long as the files that they sign; remove such a file, and its signatures go with it",
  );
}

function edit(tree: string, compare: Compare, options: UpdateFlags): Promise<void> {
  checkEditable(tree);
  return updateTree(tree, { ...options, isEdit: true }, (remote) =>
    collectChanges(compare, remote, options),
  );
}

function checkEditable(tree: string): void {
  if (isPlainTreeName(tree) && tree !== "snapshots") return;
  const help = tree === "snapshots" ? "smalti snapshot --help" : "smalti embargo --help";
  throw new ConfigError("USAGE", `the tree ${tree} has its own commands; see: ${help}`);
}
