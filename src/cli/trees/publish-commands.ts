import { stat } from "node:fs/promises";
import { type Command, Option } from "commander";
import { LostContent, type Supplied } from "../../app/client/publish/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { limits } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { selectServers, withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption } from "../lib/private-keys-flag.ts";
import { futureTime } from "../lib/time-flag.ts";
import type { Compare } from "./compared.ts";
import { compareDirectory } from "./directory-changes.ts";
import { compareFile } from "./file-changes.ts";
import { withSelection } from "./filter-flags.ts";
import { collectChanges } from "./local-changes.ts";
import { parseAddress } from "./tree-address.ts";
import { type UpdateFlags, updateTree } from "./update-tree.ts";

export type PublishFlags = Omit<UpdateFlags, "isEdit">;

/** `smalti publish`: publishes a directory or a file. */
export function publishCommand(program: Command): void {
  const command = withOutput(
    withTrust(
      program
        .command("publish <dir> <tree>")
        .description(
          "publish a directory or a file as TREE or TREE/PATH; only changes are uploaded",
        ),
    ),
  )
    .option("--key <file>", "key file of the publisher")
    .option("--dry-run", "show what would change")
    .option("--delete", "delete files of the tree that are not in the directory")
    .addOption(maxDeleteOption());
  withSelection(command)
    .option(
      "--files-from <file>",
      "look only at the paths that this file lists, one per line; - for standard input",
    )
    .option("--from0", "the paths of --files-from are separated by NUL bytes")
    .option(
      "--strict",
      "fail on paths that a tree cannot store, or that are listed but absent, instead of skipping them",
    )
    .addOption(allowPrivateKeysOption())
    .addOption(
      new Option(
        "--propose",
        "submit this build even if another builder's pending update differs",
      ).conflicts("embargo"),
    )
    .option(
      "--checksum",
      "read every file, even those that look unchanged, and upload those that a host has lost",
    )
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .option(
      "--embargo <time>",
      "mirror the release now in encrypted form, and publish it at this time, such as 2027-01-05T14:00Z",
      futureTime("--embargo", { withinMs: limits.embargoMs, within: "year" }),
    )
    .addOption(bwlimitOption())
    .action(withBwlimit(publish));
}

/** Publishes the directory or file `name` at `target`, a `TREE[/PATH]`, and prints the result. */
export async function publish(name: string, target: string, options: PublishFlags): Promise<void> {
  const { tree, path, writtenPath } = parseAddress(target);
  if (options.filesFrom === undefined && options.from0 === true)
    throw new ConfigError("USAGE", "--from0 needs --files-from");
  if (options.filesFrom === "-" && options.isFilterFromStdin === true)
    throw new ConfigError(
      "USAGE",
      "--files-from and --exclude-from cannot both read standard input; give one of them a file",
    );
  const isFile =
    options.importer === undefined && (await stat(name).catch(() => undefined))?.isFile() === true;
  const compare: Compare = (remote, flags) =>
    isFile
      ? compareFile({ name, path: writtenPath }, remote, flags)
      : compareDirectory({ name, path }, remote, flags);
  await updateTree(tree, options, async (remote) => {
    const isRepairing = options.checksum === true && options.dryRun !== true;
    const lost = isRepairing
      ? await LostContent.of(selectServers(options, remote.trust), reportUnlisted)
      : undefined;
    const changes = await collectChanges(compare, remote, { ...options, lost });
    for await (const supplied of lost?.supply() ?? []) reportSupplied(supplied);
    return changes;
  });
}

function reportUnlisted(server: string, reason: string): void {
  printStderr(`warning: cannot list all content that ${server} has lost: ${reason}`);
}

function reportSupplied({ server, file, failure }: Supplied): void {
  const name = JSON.stringify(file);
  if (failure === undefined)
    printStderr(`${server} had lost the content of ${name}, and has it again`);
  else
    printStderr(
      `warning: ${server} has lost the content of ${name}, and did not take it: ${failure}`,
    );
}
