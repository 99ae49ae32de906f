import { type Command, InvalidArgumentError, Option } from "commander";
import {
  besidePendingTakedown,
  exportWebRoot,
  type WebRootUpdate,
} from "../../app/client/web-root/index.ts";
import { version } from "../../app/host/config/index.ts";
import { metadataNames } from "../../app/shared/static-layout/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { bwlimitOption, withBwlimit } from "../lib/bwlimit.ts";
import { pc } from "../lib/colours.ts";
import { secondsFlag, stateDirectory, withOutput, withTrust } from "../lib/context.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { printEvent, printLine, printStderr } from "../lib/output.ts";
import { checkOf, maxAgeOption } from "../trees/reading.ts";
import { type ExportFlags, openExport } from "./open-export.ts";

/** `smalti export`: keeps a web root current, so that any web server is a verifiable mirror. */
export function exportCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("export <dir> [link]")
        .description("write trees and their proofs into a directory that any web server can serve"),
    ),
  )
    .option("--tree <name...>", "trees to export (default: that of the link, or all)")
    .option("--follow", "keep running, and apply each update")
    .addOption(
      new Option(
        "--keep-deleted <time>",
        "keep deleted files this long for clients with older indices, such as 0, 6h or 7d",
      )
        .argParser(graceFlag)
        .default(graceFlag("3d"), "3d"),
    )
    .addOption(maxDeleteOption())
    .option("--external <url>", "public URL of the directory; npm needs it to install from there")
    .option("--hook <command>", "shell command to run after each update and each lease renewal")
    .option(
      "--trace <host>",
      "write the trace files of Debian or Arch Linux for this host name",
      hostFlag,
    )
    .addOption(
      new Option(
        "--metadata-name <name>",
        "directory for the proofs (default: the existing one, or .smalti)",
      ).choices(metadataNames),
    )
    .option(
      "--checksum",
      "read every local file, even those that look unchanged, and rebuild the proofs",
    )
    .addOption(
      new Option("--trust-copy", "assume that the directory is as the last run left it").conflicts(
        "checksum",
      ),
    )
    .addOption(maxAgeOption("24h"))
    .addOption(bwlimitOption())
    .action(withBwlimit(runExport));
}

function graceFlag(text: string): number {
  // Elsewhere `none` means no limit, but here it reads as no time.
  if (text === "none")
    throw new InvalidArgumentError("Use 0 to delete at once, or a long time such as 3650d.");
  return secondsFlag(text);
}

function hostFlag(text: string): string {
  if (!/^[a-z0-9][a-z0-9.-]{0,252}$/i.test(text))
    throw new InvalidArgumentError("Expected a host name, such as mirror.example.org.");
  return text;
}

async function runExport(
  directory: string,
  link: string | undefined,
  flags: ExportFlags,
): Promise<void> {
  const { follow, maxDelete, hook, metadataName, trace, external } = flags;
  const local = {
    directory,
    hook,
    metadataName,
    stateDirectory: stateDirectory(flags),
    onWarning: printStderr,
  };
  const source = await besidePendingTakedown(local, openExport(directory, link, flags));
  // An export may end at any moment.
  if (follow === true)
    for (const signal of ["SIGTERM", "SIGINT"] as const)
      process.once(signal, () => process.exit(0));
  await exportWebRoot({
    ...source,
    ...local,
    follow,
    maxDelete,
    external,
    keepDeletedMs: flags.keepDeleted * 1000,
    check: checkOf(flags),
    tracer: trace === undefined ? undefined : { host: trace, creator: `smalti ${version}` },
    onUpdate:
      flags.output === "json"
        ? (update) => printEvent({ event: "exported", ...update })
        : printUpdate,
  });
}

function printUpdate({ height, directory, files, deleted, bytes }: WebRootUpdate): void {
  printLine(
    `${pc.green("exported")} height ${height} to ${directory}: ${files} files written or adopted, ${deleted} deleted, ${bytesText(bytes)} fetched`,
  );
}
