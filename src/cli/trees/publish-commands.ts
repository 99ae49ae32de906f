import { join } from "node:path";
import { type Command, Option } from "commander";
import { localUpdate } from "../../app/client/update/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { limits } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { homeDirectory, withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { allowPrivateKeysOption } from "../lib/private-keys-flag.ts";
import { futureTime } from "../lib/time-flag.ts";
import { withSelection } from "./filter-flags.ts";
import { runUpdate, type UpdateFlags } from "./run-update.ts";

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
      (file: string, earlier: string | undefined) => {
        if (earlier === undefined) return file;
        throw new ConfigError("USAGE", "--files-from takes one list; join the lists with cat");
      },
    )
    .option("--from0", "the paths of --files-from are separated by NUL bytes")
    .option(
      "--strict",
      "fail on paths that a tree cannot store, or that are listed but absent, instead of skipping them",
    )
    .addOption(allowPrivateKeysOption())
    .addOption(proposeOption())
    .option(
      "--checksum",
      "read every file, even those that look unchanged, and upload those that a host has lost",
    )
    .option("--receipt <file>", "save the receipt, an offline proof of publication, to this file")
    .addOption(embargoOption())
    .addOption(bwlimitOption())
    .action(withBwlimit(publish));
}

export const proposeOption = (): Option =>
  new Option(
    "--propose",
    "submit this build even if another builder's pending update differs",
  ).conflicts("embargo");

export const embargoOption = (): Option =>
  new Option(
    "--embargo <time>",
    "mirror the release now in encrypted form, and publish it at this time, such as 2027-01-05T14:00Z",
  ).argParser(futureTime("--embargo", { withinMs: limits.embargoMs, within: "year" }));

/** Publishes the directory or file `name` at `target`, a `TREE[/PATH]`, and prints the result. */
export async function publish(name: string, target: string, options: PublishFlags): Promise<void> {
  if (options.filesFrom === undefined && options.from0 === true)
    throw new ConfigError("USAGE", "--from0 needs --files-from");
  if (options.filesFrom === "-" && options.isFilterFromStdin === true)
    throw new ConfigError(
      "USAGE",
      "--files-from and --exclude-from cannot both read standard input; give one of them a file",
    );
  const cacheDirectory = join(homeDirectory(options), "cache");
  await runUpdate(await localUpdate(name, target, { ...options, cacheDirectory }), options);
}
