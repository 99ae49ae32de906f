import type { Command } from "commander";
import type { Compare } from "../../app/client/changes/index.ts";
import {
  compareAdoption,
  comparePackageRemoval,
  comparePromotion,
  comparePruning,
  compareSettings,
  compareYank,
  readArchive,
  type SettingsChange,
} from "../../app/client/repository/index.ts";
import { repositoryUpdate } from "../../app/client/update/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { withOutput, withTrust } from "../lib/context.ts";
import { gpgKeyOption } from "../lib/gpg-key-flag.ts";
import { printStderr } from "../lib/output.ts";
import { runUpdate, type UpdateFlags } from "../trees/run-update.ts";
import { printPackages, printSettings } from "./print-repository.ts";
import { targetToUpdate } from "./repository-target.ts";

type Flags = UpdateFlags & Partial<Record<"suite" | "component" | "reason", string>>;

/** `smalti repo`: the daily work on a package repository. */
export function repoCommands(program: Command): void {
  const repo = program
    .command("repo")
    .description("list, promote, remove and prune packages, or adopt an existing archive");
  withOutput(withTrust(repo.command("ls <tree> [packages...]")))
    .description("list the packages, or those named NAME or NAME=VERSION")
    .option("--suite <name>", "list only this suite")
    .action(printPackages);
  editCommand(repo, "promote <tree> <from> <to> [packages...]")
    .description("copy the newest versions, or NAME=VERSION, from one suite to another")
    .option("--component <name>", "component in the target suite (default: the same)")
    .action((tree: string, from: string, to: string, packages: string[], flags: Flags) =>
      edit(tree, flags, (at) =>
        comparePromotion(at, { from, to, packages, component: flags.component }),
      ),
    );
  editCommand(repo, "rm <tree> <packages...>")
    .description("remove packages, each a NAME or NAME=VERSION")
    .option("--suite <name>", "remove them only from this suite")
    .action((tree: string, packages: string[], flags: Flags) =>
      edit(tree, flags, (at) => comparePackageRemoval(at, { packages, suite: flags.suite })),
    );
  editCommand(repo, "prune <tree> [packages...]")
    .description("remove all but the newest versions of each package")
    .requiredOption("--keep <count>", "number of versions to keep", Number)
    .option("--suite <name>", "prune only this suite")
    .action((tree: string, packages: string[], flags: Flags & { readonly keep: number }) =>
      edit(tree, flags, (at) =>
        comparePruning(at, { packages, suite: flags.suite, keep: flags.keep }),
      ),
    );
  editCommand(repo, "yank <tree> <release>")
    .description("make installers avoid the Python release NAME==VERSION, unless it is pinned")
    .option("--reason <text>", "what installers tell their users")
    .option("--undo", "end an earlier yank")
    .action((tree: string, release: string, flags: Flags & { readonly undo?: true }) =>
      edit(tree, flags, (at) =>
        compareYank(at, { release, reason: flags.reason, undo: flags.undo }),
      ),
    );
  settingsCommands(repo);
}

function settingsCommands(repo: Command): void {
  withEditOptions(repo.command("set <tree>"))
    .description("change the settings of a repository; without any, show them")
    .option("--origin <text>", "Origin of all suites")
    .option("--label <text>", "Label of all suites")
    .option("--description <text>", "Description of all suites")
    .option("--architectures <names>", "architectures of all suites, such as amd64,arm64", (text) =>
      text.split(/[ ,]+/).filter(Boolean),
    )
    .option("--gpg-key <key>", "from now on, jobs sign the indices with this GnuPG key")
    .option("--no-gpg-key", "from now on, only the writers sign")
    .action(set);
  withEditOptions(repo.command("adopt <dir> <tree>"))
    .description("continue the archive that reprepro, aptly or createrepo_c has written to DIR")
    .option("--gpg-key <key>", "GnuPG key that its users trust (default: SMALTI_GPG_KEY)")
    .option("--no-gpg-key", "its users have the key of the writers")
    .action(async (directory: string, tree: string, flags: Flags) => {
      const archive = await readArchive(directory, printStderr);
      const usual = archive.signatures.size > 0 ? process.env["SMALTI_GPG_KEY"] : undefined;
      const gpgKey = flags.gpgKey ?? (usual || undefined);
      await edit(tree, flags, (at) => compareAdoption(archive, at, gpgKey));
    });
}

async function set(tree: string, flags: Flags & SettingsChange): Promise<void> {
  const { origin, label, description, architectures, gpgKey } = flags;
  const change = { origin, label, description, architectures, gpgKey };
  if (Object.values(change).some((value) => value !== undefined))
    return edit(tree, flags, (at) => compareSettings(at, change));
  if (flags.dryRun === true || flags.receipt !== undefined)
    throw new CodedError("USAGE", "name a setting to change; see: smalti repo set --help");
  return printSettings(tree, flags);
}

function withEditOptions(command: Command): Command {
  return withOutput(withTrust(command))
    .option("--key <file>", "key file of the publisher")
    .option("--dry-run", "show what would change")
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file");
}

const editCommand = (repo: Command, usage: string): Command =>
  withEditOptions(repo.command(usage)).addOption(gpgKeyOption());

async function edit(
  argument: string,
  given: UpdateFlags,
  compare: (directory: string) => Compare,
): Promise<void> {
  const [target, flags] = await targetToUpdate(argument, given);
  await runUpdate(repositoryUpdate(target, compare, flags), flags);
}
