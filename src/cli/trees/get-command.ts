import { join, resolve } from "node:path";
import type { Command } from "commander";
import type { WithheldFile } from "../../app/client/copy/index.ts";
import { type DownloadResult, downloadView } from "../../app/client/download/index.ts";
import { Spool } from "../../app/client/local/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { pc } from "../lib/colours.ts";
import { homeDirectory, stateDirectory } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { printJsonStream, printLine, printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { deleteExcludedOption, type FilterFlags, withFilter } from "./filter-flags.ts";
import { openTarget } from "./open-target.ts";
import { checkOf, type ReadOptions, withReadOptions } from "./reading.ts";
import { ignoreTakedownsOption, reportWithheld } from "./withheld-files.ts";

/** `smalti get`: downloads and verifies files. */
export function getCommand(program: Command): void {
  const command = withReadOptions(
    program
      .command("get <target> [to]")
      .description("download TREE, TREE/PATH or a link, and verify every byte"),
  )
    .option("--delete", "delete local files that are not in the tree")
    .addOption(maxDeleteOption());
  withFilter(command)
    .addOption(deleteExcludedOption())
    .option(
      "--checksum",
      "read every local file, even those that look unchanged since the last run",
    )
    .option(
      "--trust-copy",
      "assume that the copy is as the last run left it, and apply only what has changed in the tree",
    )
    .addOption(ignoreTakedownsOption())
    .addOption(bwlimitOption())
    .action(withBwlimit(get));
}

interface GetFlags extends ReadOptions, FilterFlags {
  readonly delete?: boolean;
  readonly maxDelete: number;
  readonly checksum?: boolean;
  readonly trustCopy?: boolean;
}

async function get(argument: string, to: string | undefined, flags: GetFlags): Promise<void> {
  if (flags.checksum === true && flags.trustCopy === true)
    throw new ConfigError(
      "USAGE",
      "--checksum reads every local file, and --trust-copy none; use one of them",
    );
  const { view } = await openTarget(argument, flags);
  const isJson = flags.output === "json";
  const extraneous = new Spool<string>();
  const withheld = new Spool<WithheldFile>();
  const bar = progressBar("fetch", "bytes");
  try {
    const result = await downloadView(view, {
      ...flags,
      to,
      cacheDirectory: resolve(homeDirectory(flags), "cache", "copies"),
      stateDirectory: stateDirectory(flags),
      check: checkOf(flags),
      onProgress: (done, total) => bar.update(done, total),
      onWarning: printStderr,
      onExtraneous: isJson ? (path) => extraneous.push(path) : undefined,
      onWithheld: (file) => withheld.push(file),
    }).finally(() => bar.stop());
    reportWithheld(withheld);
    if (!isJson) return printReport(view.target, result, flags);
    const { height, directory, files, bytes, unchanged, isPartial } = result;
    await printJsonStream({
      height,
      directory,
      files,
      bytes,
      unchanged,
      ...(flags.delete === true ? { deleted: extraneous } : { kept: extraneous }),
      withheld,
      isPartial,
      refused: view.client.lies,
    });
  } finally {
    extraneous.close();
    withheld.close();
  }
}

function printReport(target: string, result: DownloadResult, flags: GetFlags): void {
  const { files, unchanged, bytes, extraneous, withheld, isPartial } = result;
  const what = `${target} at height ${result.height} in ${join(result.directory, result.name)}`;
  printLine(
    `${pc.green("verified")} ${files} ${isPartial ? "changed " : ""}files of ${what} (${unchanged} were up to date, ${bytesText(bytes)} fetched)`,
  );
  if (extraneous === 0) return;
  const cause = withheld === 0 ? "not in the tree" : "taken down or not in the tree";
  printLine(
    flags.delete === true
      ? `deleted ${extraneous} files that are ${cause}`
      : `kept ${extraneous} files that are ${cause} (--delete removes them)`,
  );
}
