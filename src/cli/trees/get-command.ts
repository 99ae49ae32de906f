import { statSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { basename, dirname, extname, join, resolve } from "node:path";
import type { Command } from "commander";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { pc } from "../lib/colours.ts";
import { printJsonStream, printLine } from "../lib/output.ts";
import { deleteExcludedOption, refuseExcludedFile, withFilter } from "./filter-flags.ts";
import { type CopyFlags, type CopyReport, downloadLeaf, updateDirectory } from "./local-copy.ts";
import { type OpenedTarget, openTarget } from "./open-target.ts";
import { maxDeleteOption } from "./publish-commands.ts";
import { type ReadOptions, splitTarget, withReadOptions } from "./reading.ts";
import {
  ignoreTakedownsOption,
  openNotices,
  reportWithheld,
  type TakedownFlags,
} from "./withheld-files.ts";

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

async function get(
  argument: string,
  to: string | undefined,
  options: ReadOptions & CopyFlags & TakedownFlags,
): Promise<void> {
  if (options.checksum === true && options.trustCopy === true)
    throw new ConfigError(
      "USAGE",
      "--checksum reads every local file, and --trust-copy none; use one of them",
    );
  const opened = await openTarget(argument, options);
  const { client, head, target, lastName } = opened;
  if (target === "")
    throw new ConfigError("USAGE", "name a tree to download; smalti ls lists the trees");
  const { tree, path } = splitTarget(target.replace(/\/+$/, ""));
  const entry = await client.entry(head, tree, path);
  const notices = await openNotices(opened, options);
  if (entry.kind === "file") await notices.refuseTakenDown(target, entry.digest);
  const isDirectory = entry.kind === "directory";
  if (!isDirectory) refuseExcludedFile(lastName, options);
  const { into, name } = isDirectory
    ? { into: resolve(to ?? lastName), name: "" }
    : fileDestination(lastName, to);
  checkDestination(into, target);
  await mkdir(into, { recursive: true });
  const report: CopyReport = isDirectory
    ? await updateDirectory(
        {
          client,
          root: entry.root,
          directory: into,
          takedowns: await notices.lookupBelow(target),
          noticesRoot: notices.root,
        },
        options,
      )
    : await downloadLeaf(client, entry, { directory: into, name });
  await printResult(report, { ...opened, into, name }, options);
}

async function printResult(
  report: CopyReport,
  {
    client,
    head: { height },
    target,
    into,
    name,
  }: OpenedTarget & { readonly into: string; readonly name: string },
  options: CopyFlags,
): Promise<void> {
  const { result, extraneous, withheld, isPartial } = report;
  try {
    reportWithheld(withheld);
    if (options.output !== "json")
      return printReport(report, `${target} at height ${height} in ${join(into, name)}`, options);
    await printJsonStream({
      height,
      directory: into,
      ...result,
      ...(options.delete === true ? { deleted: extraneous } : { kept: extraneous }),
      withheld,
      isPartial,
      refused: client.lies,
    });
  } finally {
    extraneous.close();
    withheld.close();
  }
}

function printReport(
  { result, extraneous, withheld, isPartial }: CopyReport,
  what: string,
  options: CopyFlags,
): void {
  printLine(
    `${pc.green("verified")} ${result.files} ${isPartial ? "changed " : ""}files of ${what} (${result.unchanged} were up to date, ${bytesText(result.bytes)} fetched)`,
  );
  if (extraneous.length === 0) return;
  const cause = withheld.length === 0 ? "not in the tree" : "taken down or not in the tree";
  printLine(
    options.delete === true
      ? `deleted ${extraneous.length} files that are ${cause}`
      : `kept ${extraneous.length} files that are ${cause} (--delete removes them)`,
  );
}

function checkDestination(into: string, target: string): void {
  if (statSync(into, { throwIfNoEntry: false })?.isDirectory() === false)
    throw new ConfigError(
      "USAGE",
      `${into} is not a directory; choose another destination for ${target}`,
    );
}

/**
 * Returns the directory and the name for a single file. `to` is the file's new name if it is an existing file, or has
 * the same name or extension. Otherwise it is a directory.
 */
function fileDestination(name: string, to = "."): { readonly into: string; readonly name: string } {
  const stats = statSync(to, { throwIfNoEntry: false });
  const looksLikeFile =
    basename(to) === name || (extname(name) !== "" && extname(to) === extname(name));
  const isName = stats === undefined ? looksLikeFile && !to.endsWith("/") : !stats.isDirectory();
  const isDirectory = !isName;
  const absolute = resolve(to);
  return isDirectory
    ? { into: absolute, name }
    : { into: dirname(absolute), name: basename(absolute) };
}
